# Fill in these values. Peers reject empty ones.
apiVersion: v1
kind: Secret
metadata:
  name: peercache
stringData:
  secret: "" # openssl rand -hex 32
  admin-token: "" # openssl rand -hex 16
  redis-password: "" # likewise
