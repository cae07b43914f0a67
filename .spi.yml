version: 1
builder:
  configs:
    - documentation_targets: [PeerCache]
      platform: linux
