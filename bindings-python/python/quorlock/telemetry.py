"""OpenTelemetry spans and metrics for all clients in this process. Requires `opentelemetry-api`."""

import contextlib
import dataclasses
import functools
import logging
import threading
import time
import weakref
from collections import Counter
from collections.abc import Callable, Iterator

from opentelemetry import metrics, trace

from . import _events, _observer, _quorlock
from ._errors import InvalidArgumentError, QuorlockError, excerpt
from ._hosts import _forks
from ._info import RateLimitStats

__all__ = ["instrument", "uninstrument"]

MOST_OPEN = 100_000
"""The maximum number of open lease spans. Beyond it the oldest is discarded, because its end event may have been dropped."""


def instrument(
    *,
    names: bool | Callable[[str], str] = False,
    meter_provider: metrics.MeterProvider | None = None,
    tracer_provider: trace.TracerProvider | None = None,
) -> None:
    """Start recording a span and metrics for each acquire and each lease. A second call replaces the first.

    Counters keep the counts of closed clients. If the `names` function fails, that is logged and the metric has no
    `lock` attribute. Rate limit metrics never have one. A drop-in's acquire counts as a hold of zero length, and a
    skipped tick as `done`, `busy` or `refused`.

    Args:
        names: Whether to add the lock's name to metrics as the attribute `lock`, or a function that derives the
            attribute from the name, such as `orders` from `orders/42`. Each value creates a time series. Defaults to
            False. Spans always include the name.
        meter_provider: Defaults to the global meter provider.
        tracer_provider: Defaults to the global tracer provider.

    Raises:
        InvalidArgumentError: An argument is invalid.
    """
    if not isinstance(names, bool) and not callable(names):
        raise InvalidArgumentError(f"names = {excerpt(names)}: must be True, False or a function")
    meter = metrics.get_meter("quorlock", _quorlock.VERSION, meter_provider)
    _observer.current = _Telemetry(meter, trace.get_tracer("quorlock", _quorlock.VERSION, tracer_provider), names)
    _events.listen()


def uninstrument() -> None:
    """Stop recording spans and metrics."""
    _observer.current = None
    _events.listen()


@dataclasses.dataclass(eq=False)
class _Hold:
    """The span of a lease. The call that ends the lease or the core's event ends it, whichever comes first."""

    span: trace.Span
    start_ns: int
    name: str
    # The ids of the leases that have not been released. A reentrant lock has one for each level.
    lease_ids: set[int]
    is_recorded: bool = False
    recording: "threading.RLock" = dataclasses.field(default_factory=threading.RLock)


class _Telemetry:
    def __init__(self, meter: metrics.Meter, tracer: trace.Tracer, names: bool | Callable[[str], str]) -> None:
        self.tracer, self.names = tracer, names
        bounds = [ms / 1000 for ms in _quorlock.BOUNDS_MS]
        histogram = functools.partial(meter.create_histogram, explicit_bucket_boundaries_advisory=bounds)
        self.wait = histogram("quorlock.wait", "s", "How long acquires took.")
        self.hold = histogram("quorlock.hold", "s", "How long leases were held.")
        self.acquires = meter.create_counter("quorlock.acquires", description="Acquires that have ended.")
        self.lost = meter.create_counter("quorlock.lost", description="Leases lost.")
        for place, what in enumerate(["waiting", "holding"]):
            meter.create_observable_up_down_counter(f"quorlock.{what}", [functools.partial(_of_clients, place)])
        for place, what in enumerate(["calls", "failures"]):
            meter.create_observable_counter(f"quorlock.server.{what}", [functools.partial(_of_servers, place)])
        meter.create_observable_counter("quorlock.rate_limit.calls", [_rate_limit_calls])
        meter.create_observable_up_down_counter("quorlock.rate_limit.waiting", [_rate_limit_waiting])
        meter.create_observable_counter("quorlock.rate_limit.waited", [_rate_limit_waited], "s")
        self.forget_spans()
        _forks.register(self.forget_spans)

    def forget_spans(self) -> None:
        # By the core's lease ID. An entry stays until the core's event for it has arrived.
        self.open: dict[str, _Hold] = {}
        # The inner levels of reentrant locks, by lease id and fence. They may have another name than their hold.
        self.inner: weakref.WeakValueDictionary[tuple[int, int], _Hold] = weakref.WeakValueDictionary()
        self.changing = threading.RLock()

    def labels(self, name: str) -> dict[str, str]:
        try:
            return {"lock": self.names(name) if callable(self.names) else name} if self.names else {}
        except Exception:
            logging.getLogger("quorlock").exception("the names function of telemetry failed for %r", name)
            return {}

    @contextlib.contextmanager
    def acquiring(self, name: str) -> Iterator[Callable[[object], None]]:
        labels, outcome, began = self.labels(name), "cancelled", time.perf_counter()
        span = self.tracer.start_span("quorlock.acquire", attributes={"quorlock.name": name})

        def tell(answer: object) -> None:
            nonlocal outcome
            if isinstance(answer, _quorlock.JobRun):
                answer = answer.lease
            if isinstance(answer, _quorlock.Lease):
                outcome = "acquired"
                if not answer.nested:
                    self.holding(answer)
            elif isinstance(answer, tuple) and isinstance(reason := answer[1], str):  # a skipped tick
                outcome = "done" if reason == "done" else "refused" if reason == "max_attempts" else "busy"
            else:
                outcome = "busy" if answer is None else "done"

        try:
            yield tell
        except QuorlockError as error:
            if error.kind in ("busy", "unavailable", "refused"):
                outcome = error.kind
            if error.kind != "busy":
                span.set_status(trace.StatusCode.ERROR, str(error))
            raise
        finally:
            span.set_attribute("quorlock.outcome", outcome)
            span.end()
            self.wait.record(time.perf_counter() - began, labels)
            self.acquires.add(1, {**labels, "outcome": outcome})

    def holding(self, lease: _quorlock.Lease) -> None:
        now = time.time_ns()
        span = self.tracer.start_span("quorlock.hold", attributes={"quorlock.name": lease.name, "quorlock.fence": lease.fence}, start_time=now)
        with self.changing:
            self.open[lease.id] = _Hold(span, now, lease.name, {id(lease)})
            if len(self.open) > MOST_OPEN:
                del self.open[next(iter(self.open))]

    def hold_of(self, lease: _quorlock.Lease) -> _Hold | None:
        _forks.check()
        with self.changing:
            holds = [self.open.get(lease.id), self.inner.get((id(lease), lease.fence))]
            return next((each for each in reversed(holds) if each is not None and id(lease) in each.lease_ids), None)

    def reentered(self, outer: _quorlock.Lease, inner: _quorlock.Lease) -> None:
        if (hold := self.hold_of(outer)) is not None:
            with self.changing:
                hold.lease_ids.add(id(inner))
                self.inner[id(inner), inner.fence] = hold

    def leave(self, hold: _Hold, lease: _quorlock.Lease) -> bool:
        """Remove a released level. Return whether other levels still hold the lock."""
        with self.changing:
            if hold.lease_ids == {id(lease)}:
                return False
            hold.lease_ids.discard(id(lease))
            self.inner.pop((id(lease), lease.fence), None)
            return True

    @contextlib.contextmanager
    def ending(self, lease: _quorlock.Lease) -> Iterator[None]:
        hold = self.hold_of(lease)
        if hold is None:
            yield
            return
        now = time.time_ns()
        try:
            yield
        finally:
            if not lease.held and not (lease.released and self.leave(hold, lease)):
                try:
                    self.record(hold.name, hold, lease.lost_reason or ("released" if lease.released else "abandoned"), now - hold.start_ns)
                except Exception:
                    logging.getLogger("quorlock").exception("telemetry has failed")

    def ended(self, fields: dict[str, str]) -> None:
        name, end, held_ns = fields["name"], fields["end"], int(fields["held_us"]) * 1000
        with self.changing:
            hold = self.open.get(fields["lease_id"])
        if hold is None:
            self.count(name, end, held_ns)
            return
        try:
            self.record(name, hold, end, held_ns)
        finally:
            # Only now, so that a concurrent release still finds it and waits until its span has ended.
            with self.changing:
                self.open.pop(fields["lease_id"], None)

    def record(self, name: str, hold: _Hold, end: str, held_ns: int) -> None:
        with hold.recording:
            if hold.is_recorded:
                return
            hold.is_recorded, held_ns = True, max(held_ns, 0)
            hold.span.set_attribute("quorlock.end", end)
            if end != "released":
                hold.span.set_status(trace.StatusCode.ERROR, end)
            try:
                self.count(name, end, held_ns)
            finally:
                hold.span.end(hold.start_ns + held_ns)

    def count(self, name: str, end: str, held_ns: int) -> None:
        self.hold.record(held_ns / 1e9, self.labels(name))
        if end not in ("released", "abandoned"):
            self.lost.add(1, {**self.labels(name), "reason": end})


def _of_clients(place: int, _: metrics.CallbackOptions) -> Iterator[metrics.Observation]:
    if _observer.current is not None:
        yield metrics.Observation(sum(client.stats()[0][place] for client in _events.clients()))


_reported: tuple[Counter[str], Counter[str]] = (Counter(), Counter())
"""The highest calls and failures reported so far, by server."""


def _of_servers(place: int, _: metrics.CallbackOptions) -> list[metrics.Observation]:
    if _observer.current is None:
        return []
    sums = Counter({address: counts[place] for address, counts in _events.retired.copy().items()})
    for client in _events.clients():
        for address, *counts in client.stats()[-1]:
            sums[address] += counts[place]
    # A client that is being garbage-collected right now is in neither list.
    for address, count in sums.items():
        _reported[place][address] = max(count, _reported[place][address])
    return [metrics.Observation(count, {"server": address}) for address, count in _reported[place].copy().items()]


_reported_rate_limits: dict[int, float] = {}
"""The highest rate limit counters reported so far, by their position in `RateLimitStats`."""


def _rate_limit_total(field: str) -> float:
    place = RateLimitStats.__match_args__.index(field)
    total = _events.retired_rate_limits.get(place, 0) + sum(client.rate_limit_stats()[place] for client in _events.clients())
    _reported_rate_limits[place] = max(total, _reported_rate_limits.get(place, 0))
    return _reported_rate_limits[place]


def _rate_limit_calls(_: metrics.CallbackOptions) -> Iterator[metrics.Observation]:
    if _observer.current is not None:
        for outcome in ("allowed", "denied", "unavailable", "refused", "cancelled"):
            yield metrics.Observation(_rate_limit_total(outcome), {"outcome": outcome})


def _rate_limit_waiting(_: metrics.CallbackOptions) -> Iterator[metrics.Observation]:
    if _observer.current is not None:
        yield metrics.Observation(sum(RateLimitStats(*client.rate_limit_stats()).waiting for client in _events.clients()))


def _rate_limit_waited(_: metrics.CallbackOptions) -> Iterator[metrics.Observation]:
    if _observer.current is not None:
        yield metrics.Observation(_rate_limit_total("waited"))


def _forked() -> None:
    # A child's clients count from zero, but its copy of the SDK continues the parent's series.
    _events.retired.update({address: (calls, _reported[1][address]) for address, calls in _reported[0].items()})
    _events.retired_rate_limits.update(_reported_rate_limits)


_forks.register(_forked)
