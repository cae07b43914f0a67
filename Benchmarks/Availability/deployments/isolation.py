"""Checks instances that discover each other but cannot connect. They cannot match Redis, so they have limits of their own."""

from instance import Instance

from .orchestrator import Orchestrator

AGE_SECONDS_MAX = 5
ROW = 0
ROW_CHANGES = 3
WARNING = "This peer is not serving"
# The warning is repeated every 30 seconds.
WARNING_TIMEOUT_SECONDS = 45


def play_isolated(platform: Orchestrator, size: int) -> None:
    platform.await_traffic(platform.create(size))
    instances = platform.serving()
    platform.begin_measurement()
    await_warnings(platform, count=1)
    check_freshness(platform)
    for instance in instances:
        expect(platform, instance, "confirm", "error")
        check_refusals(platform, instance)
    await_warnings(platform, count=2)
    check_recovery(platform)


def expect(platform: Orchestrator, instance: Instance, kind: str, outcome: str, key: str = str(ROW)) -> None:
    """Makes a call, and compares the first word of its outcome."""
    call = platform.users.send(kind, key, to=instance)
    platform.await_answers([call])
    platform.report.expect(call.outcome.split()[0] == outcome, f"{kind} at host {instance.host}: {call.outcome}, expected {outcome}")


def await_warnings(platform: Orchestrator, count: int) -> None:
    instances = platform.serving()

    def has_warned(instance: Instance) -> bool:
        addresses = [platform.network.endpoint(other.host)[0] for other in instances if other is not instance]
        warnings = [line for line in instance.log_file.read_text().splitlines() if WARNING in line]
        return sum(all(address in line for address in addresses) for line in warnings) >= count

    platform.require(f"warning number {count}", lambda: all(map(has_warned, instances)), WARNING_TIMEOUT_SECONDS)


def check_freshness(platform: Orchestrator) -> None:
    version = 0
    for instance in platform.serving():
        expect(platform, instance, "read", str(version))
    for _ in range(ROW_CHANGES):
        version = platform.users.change_row(ROW)
        platform.wait(AGE_SECONDS_MAX)
        for instance in platform.serving():
            expect(platform, instance, "read", str(version))


def check_refusals(platform: Orchestrator, instance: Instance) -> None:
    platform.report.expect(not instance.records("ready"), f"host {instance.host} is ready")
    for kind in ("login", "check", "logout", "claim"):
        expect(platform, instance, kind, "error")
    expect(platform, instance, "singleton", "idle")


def check_recovery(platform: Orchestrator) -> None:
    instances = platform.serving()
    for instance in instances:
        platform.network.end_isolation(instance.host)
    platform.log("the instances can reach each other")
    platform.begin_measurement()
    platform.require("cluster", lambda: all(instance.ask("status") == f"true {len(instances)}" for instance in instances))
    platform.report.note(f"merged {platform.elapsed():.1f} s")

    first, last = instances[0], instances[-1]
    expect(platform, first, "singleton", "ran")
    expect(platform, first, "confirm", "done")
    expect(platform, first, "login", "done")
    expect(platform, last, "check", "present")
    expect(platform, first, "claim", "granted")
    expect(platform, last, "claim", "refused")
