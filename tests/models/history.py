"""Sends predictions, features and outcomes to a node, and computes their training set without reading anything back."""

import json
import random
import time
import urllib.request
from dataclasses import dataclass, field

# All times are microseconds.
SECOND = 1_000_000
HOUR = 3600 * SECOND
OUTCOME_WINDOW = 2 * SECOND
FEATURE_AGE_MAX = 24 * HOUR
# A feature with this budget and an earlier time arrives after the only prediction for each of these users.
LEAK = 999_999.0
LEAKING_USERS = ("corrected", "only late", "slow log", "fast clock")

# Outcomes as programs log them, and their numbers.
BOOLEANS = {True: 1, False: 0, "True": 1, "False": 0, "true": 1, "false": 0}


def now() -> int:
    return time.time_ns() // 1000


@dataclass
class Event:
    name: str
    timestamp: int
    attributes: dict
    # The node has accepted the event between these times. No other request overlaps them.
    sent: int = 0
    acknowledged: int = 0


@dataclass
class History:
    url: str
    draws: random.Random = field(default_factory=lambda: random.Random(1))
    events: list[Event] = field(default_factory=list)
    cutoff: int = 0

    def play(self) -> None:
        self.play_special_cases()
        self.play_limits_of_age(SECOND)
        self.play_random_rounds()
        # The wait is part of the history: the windows of all predictions so far end.
        time.sleep(OUTCOME_WINDOW / SECOND)
        earlier = [event for event in self.named("prediction") if event.timestamp <= event.sent]
        self.send([self.outcome(prediction) for prediction in self.draws.choices(earlier, k=len(earlier))])
        self.send([self.prediction("window open", "user-1")])
        self.cutoff = now()
        self.send([self.outcome(prediction) for prediction in earlier])
        self.send([self.prediction("after the cutoff", "user-1", now() - HOUR)])

    def play_special_cases(self) -> None:
        start = now()
        self.send([self.feature(user, start - HOUR) for user in ("corrected", "overtaken", "slow log", "fast clock")])
        self.send(
            [self.feature("expired", start - FEATURE_AGE_MAX - HOUR), self.feature("future", start + 300 * SECOND)]
        )
        self.send([self.feature("overtaken", start - 2 * HOUR)])
        # A batch job gives all users the same time, also if it needs several requests, or repeats a user.
        for user in ("batch 1", "batch 2", "batch 1"):
            self.send([self.feature(user, start - 3 * HOUR)])

        users = ("corrected", "only late", "overtaken", "expired", "future", "unknown", "batch 1", "batch 2")
        self.send([self.prediction(user, user) for user in users])
        self.send([self.prediction("fast clock", "fast clock", now() + 300 * SECOND)])
        slow = self.prediction("slow log", "slow log")
        self.send([self.feature(user, start - SECOND, LEAK) for user in LEAKING_USERS])
        self.send([slow])

        at = now()
        self.send([self.prediction(f"place {place} of one page", "overtaken", at) for place in (1, 2)])

        repeated = self.prediction("repeated", "overtaken")
        self.send([repeated])
        self.send([Event("prediction", repeated.timestamp + delay, repeated.attributes) for delay in (0, 1)])
        self.post([Event("prediction", now(), {"user_id": "without an id"})])
        outcome = Event("outcome", repeated.timestamp, {"prediction_id": "repeated", "value": 1e9})
        self.post([self.feature("unknown", start - SECOND), outcome], tenant="other")
        self.send([self.prediction("other tenant", "unknown")])

    def play_limits_of_age(self, lead: int) -> None:
        """Predicts a microsecond before, at and after the times at which one feature expires and another begins."""
        at = now() + lead
        times = {f"oldest {lead}": at - FEATURE_AGE_MAX, f"newest {lead}": at}
        self.send([self.feature(user, timestamp) for user, timestamp in times.items()])
        if now() >= at - 1:
            return self.play_limits_of_age(2 * lead)
        time.sleep(lead / SECOND)
        self.send([self.prediction(f"{user} {shift}", user, at + shift) for user in times for shift in (-1, 0, 1)])

    def play_random_rounds(self) -> None:
        users = [f"user-{number}" for number in range(40)]
        for turn in range(12):
            chosen = self.draws.sample(users, 15)
            ages = {user: self.draws.choice([0, 1, 30]) * self.draws.randrange(HOUR) for user in chosen}
            self.send([self.feature(user, now() - age) for user, age in ages.items()])
            self.send([self.prediction(f"{turn}-{number}", self.draws.choice(users)) for number in range(40)])

    def feature(self, user: str, timestamp: int, budget: float | None = None) -> Event:
        values = {"budget": budget or self.draws.randrange(4000) / 4, "visits": self.draws.randrange(100)}
        # A value that the newest event lacks is null. No engine may take it from an older event.
        if self.draws.random() < 0.8:
            values["device"] = self.draws.choice(["phone", "desktop"])
        return Event("features", timestamp, {"user_id": user, **values})

    def prediction(self, identifier: str, user: str, timestamp: int | None = None) -> Event:
        values = {"item": self.draws.randrange(100), "propensity": self.draws.choice([0.125, 0.75])}
        return Event("prediction", timestamp or now(), {"prediction_id": identifier, "user_id": user, **values})

    def outcome(self, prediction: Event) -> Event:
        delay = self.draws.choice([-1, 0, 1, SECOND, OUTCOME_WINDOW, OUTCOME_WINDOW + 1])
        value = self.draws.choice([self.draws.randrange(1, 400) / 4] * 6 + [*BOOLEANS])
        values = {"prediction_id": prediction.attributes["prediction_id"], "value": value}
        return Event("outcome", prediction.timestamp + delay, values)

    def send(self, events: list[Event]) -> None:
        sent = now()
        self.post(events)
        acknowledged = now()
        for event in events:
            event.sent, event.acknowledged = sent, acknowledged
        self.events += events

    def post(self, events: list[Event], tenant: str = "default") -> None:
        records = [
            {
                "timeUnixNano": str(event.timestamp * 1000),
                "eventName": event.name,
                "attributes": pairs(event.attributes),
            }
            for event in events
        ]
        logs = {"resource": {"attributes": pairs({"service.name": "ranker"})}, "scopeLogs": [{"logRecords": records}]}
        headers = {"Content-Type": "application/json", "X-Scope-OrgID": tenant}
        request = urllib.request.Request(
            f"{self.url}/otlp/v1/logs", json.dumps({"resourceLogs": [logs]}).encode(), headers
        )
        with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, timeout=60) as response:
            answer = response.read()
        assert b"rejected" not in answer, answer

    def named(self, name: str, **attributes) -> list[Event]:
        return [event for event in self.events if event.name == name and attributes.items() <= event.attributes.items()]

    def training_set(self) -> dict[str, dict]:
        """Returns the expected row of each prediction, without its time."""
        rows = {}
        for prediction in sorted(self.named("prediction"), key=lambda event: event.timestamp, reverse=True):
            at = min(prediction.timestamp, prediction.acknowledged)
            if prediction.acknowledged <= self.cutoff and at + OUTCOME_WINDOW <= self.cutoff:
                identifier, user = prediction.attributes["prediction_id"], prediction.attributes["user_id"]
                row = {"tenant": "default", **prediction.attributes, "budget": None, "visits": None, "device": None}
                rows[identifier] = row | self.features_at(user, at) | self.result(identifier, at)
        return rows

    def features_at(self, user: str, at: int) -> dict:
        known = [event for event in self.named("features", user_id=user) if event.acknowledged <= at]
        valid = [event for event in known if at - FEATURE_AGE_MAX <= event.timestamp <= at]
        return max(valid, key=lambda event: (event.timestamp, event.acknowledged)).attributes if valid else {}

    def result(self, identifier: str, at: int) -> dict:
        known = [
            event for event in self.named("outcome", prediction_id=identifier) if event.acknowledged <= self.cutoff
        ]
        timely = [event for event in known if at <= event.timestamp <= at + OUTCOME_WINDOW]
        values = [BOOLEANS.get(event.attributes["value"], event.attributes["value"]) for event in timely]
        return {"outcome": max(values, default=0), "outcome_missing": not values}


def pairs(attributes: dict) -> list[dict]:
    kinds = {str: "stringValue", int: "intValue", float: "doubleValue", bool: "boolValue"}
    return [{"key": key, "value": {kinds[type(value)]: value}} for key, value in attributes.items()]
