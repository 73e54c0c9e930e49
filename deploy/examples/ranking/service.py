"""Serves visits with the current model and a canary, and logs each step through the OpenTelemetry SDK."""

import hashlib
import random
import time
from collections.abc import Callable, Mapping, Sequence
from dataclasses import asdict, dataclass, replace

from opentelemetry.exporter.otlp.proto.http.log_exporter import OTLPLogExporter
from opentelemetry.sdk.logs import LoggerProvider
from opentelemetry.sdk.logs.export import BatchLogRecordProcessor
from opentelemetry.sdk.resources import Resource
from ranker import EXPLORATION, Model, propensity
from shop import Item, Profile, Shop, Visit

STREAM = '{service_name="ranker"}'
# The SDK drops events when its queue is full, so the service flushes after this many visits, which have five at most.
VISITS_PER_FLUSH = 2000


@dataclass(frozen=True)
class Release:
    """A model, and the code that fetches its features in production."""

    model: Model
    fetch: Callable[[Profile], Profile] = lambda profile: profile


@dataclass(frozen=True)
class Canary:
    release: Release
    percent: int

    @property
    def flag(self) -> str:
        return f"ranker-{self.release.model.version}"

    def includes(self, user: str) -> bool:
        """Assigns a user by a hash, so that the user keeps the version, and the next canary gets other users."""
        return int.from_bytes(hashlib.sha256(f"{self.flag} {user}".encode()).digest()) % 100 < self.percent


class Service:
    def __init__(self, url: str, shop: Shop, current: Release, seed: int) -> None:
        self.shop, self.current = shop, current
        self.canary: Canary | None = None
        self.draws = random.Random(f"service {seed}")
        self.predictions = 0
        exporter = OTLPLogExporter(endpoint=f"{url}/otlp/v1/logs", timeout=120)
        self.provider = LoggerProvider(resource=Resource({"service.name": "ranker"}))
        self.provider.add_log_record_processor(BatchLogRecordProcessor(exporter, max_queue_size=5 * VISITS_PER_FLUSH))
        self.logger = self.provider.get_logger("ranker")

    def serve(self, count: int) -> None:
        """Serves this many new users. Returns when the node has accepted all their events."""
        for first in range(0, count, VISITS_PER_FLUSH):
            visits = [self.shop.new_visit() for _ in range(min(VISITS_PER_FLUSH, count - first))]
            # A feature job does this. It logs the features before the service can read them.
            for visit in visits:
                self.log("features", {"user_id": visit.user, **asdict(visit.profile)})
            self.provider.force_flush()
            if self.canary:
                self.rank(self.canary.release, [visit for visit in visits if self.canary.includes(visit.user)])
                visits = [visit for visit in visits if not self.canary.includes(visit.user)]
            self.rank(self.current, visits)
            self.provider.force_flush()

    def rank(self, release: Release, visits: Sequence[Visit]) -> None:
        if not visits:
            return
        served = [replace(visit, profile=release.fetch(visit.profile)) for visit in visits]
        for visit, seen, best in zip(visits, served, release.model.best(served), strict=True):
            shown = self.draws.choice(visit.candidates) if self.draws.random() < EXPLORATION else best
            self.predictions += 1
            keys = {"prediction_id": f"prediction-{self.predictions}", "user_id": visit.user}
            self.log_exposure(visit, release.model)
            at = self.log("prediction", {**keys, **describe(release.model, seen, shown, best)})
            # Simulated users react within a microsecond.
            if self.shop.clicks(visit.profile, shown):
                self.log("outcome", {**keys, "value": 1.0}, at + 1000)
            if self.shop.complains():
                self.log("complaint", keys, at + 1000)

    def log_exposure(self, visit: Visit, model: Model) -> None:
        if self.canary:
            flag = {"key": self.canary.flag, "context.id": visit.user, "result.variant": model.version}
            attributes = {f"feature_flag.{name}": value for name, value in flag.items()}
            self.log("feature_flag.evaluation", {**attributes, "device": visit.profile.device})

    def log(self, event: str, attributes: Mapping[str, str | float], timestamp: int | None = None) -> int:
        """Logs an event, and returns its time in nanoseconds."""
        timestamp = timestamp or time.time_ns()
        self.logger.emit(event_name=event, body=event, timestamp=timestamp, attributes=attributes)
        return timestamp

    def close(self) -> None:
        self.provider.shutdown()


def describe(model: Model, visit: Visit, shown: Item, best: Item) -> dict[str, str | float]:
    """Returns the attributes of a prediction. The features are those that the model has really received."""
    return {
        "model_version": model.version,
        "trained_at": model.trained_at.isoformat(timespec="seconds"),
        "candidates": " ".join(str(item.number) for item in visit.candidates),
        "item": shown.number,
        "propensity": propensity(shown, best),
        **{f"features.{name}": value for name, value in asdict(visit.profile).items()},
    }
