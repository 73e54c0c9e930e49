"""Gives a release a share of the traffic, and then promotes it or rolls it back, as Logmesh's answers decide."""

import json
from dataclasses import dataclass, field
from datetime import UTC, datetime
from pathlib import Path
from string import Template
from typing import Any

from local_node import Failure, Node, wait_until
from service import STREAM, Canary, Service

RULES = Path(__file__).with_name("rules.yaml")
# The exit codes of --check.
VERDICTS = {0: "pass", 5: "fail", 6: "not enough data"}
# A canary without a verdict after this many looks is rolled back.
LOOKS_MAX = 20


@dataclass
class Rollout:
    node: Node
    service: Service
    canary: Canary
    promoted: bool = False
    # The alerts that fired at the last look, and the experiment's answer at each look.
    alerts: list[Any] = field(default_factory=list)
    looks: list[Any] = field(default_factory=list)

    @property
    def version(self) -> str:
        return self.canary.release.model.version

    def run(self, visits_per_look: int) -> None:
        self.load_rules()
        self.service.canary = self.canary
        checks = [self.comparison(), self.experiment()]
        for _ in range(LOOKS_MAX):
            self.service.serve(visits_per_look)
            self.alerts = self.firing_alerts()
            features, clicks = (self.node.run(*check, "--json", codes=VERDICTS) for check in checks)
            self.looks.append(json.loads(clicks.stdout)["data"])
            verdicts = [VERDICTS[features.returncode], VERDICTS[clicks.returncode]]
            print(f"{self.looks[-1]['units']} users. Features: {verdicts[0]}. Experiment: {verdicts[1]}.")
            if self.alerts or "fail" in verdicts:
                break
            if verdicts == ["pass", "pass"]:
                self.promoted = True
                break
        self.finish()
        for check in checks:
            self.node.show(*check, codes=VERDICTS)

    def finish(self) -> None:
        for alert in self.alerts:
            print(f"ALERT {alert['labels']['alertname']}: {alert['annotations']['summary']}")
        self.service.canary = None
        if self.promoted:
            self.service.current = self.canary.release
        action = "Promoted" if self.promoted else "Rolled back"
        print(f"{action} {self.version}. All users get {self.service.current.model.version}.")

    def comparison(self) -> list[str]:
        """Returns the command that asks whether both versions receive the same features."""
        versions = f"{self.service.current.model.version},{self.version}"
        query = f'{STREAM} | event_name="prediction"'
        return [
            *("compare", query, "--by", "model_version", "--of", versions),
            *("--fields", "features_*", "--unit", "user_id", "--check"),
        ]

    def experiment(self) -> list[str]:
        """Returns the command that asks whether more users click, and at most 3 in 100 more complain."""
        current, percent = self.service.current.model.version, self.canary.percent
        return [
            *(
                "experiment",
                "--key",
                self.canary.flag,
                "--split",
                f"{current}={100 - percent},{self.version}={percent}",
            ),
            *("--outcome", f'{STREAM} | event_name="outcome"', "--outcome-unit", "user_id"),
            *("--guardrail", f'{STREAM} | event_name="complaint"', "--outcome-unit", "user_id", "--tolerance", "0.03"),
            *("--by", "device", "--check"),
        ]

    def load_rules(self) -> None:
        name = f"ranker-{self.version}.yaml"
        (self.node.directory / name).write_text(Template(RULES.read_text()).substitute(version=self.version))
        self.node.show("alerts", "load", name)

    def firing_alerts(self) -> list[Any]:
        """Waits until the canary's rules have seen all events so far, and returns their alerts."""
        since = datetime.now(UTC)
        rules: list[Any] = []

        def are_evaluated() -> bool:
            groups = self.node.get(f"/prometheus/api/v1/rules?rule_group=ranker-{self.version}")["data"]["groups"]
            rules[:] = [rule for group in groups for rule in group["rules"]]
            return bool(rules) and all(datetime.fromisoformat(rule["lastEvaluation"]) > since for rule in rules)

        wait_until("the rules are evaluated", are_evaluated)
        for rule in rules:
            if rule["health"] != "ok":
                raise Failure(f"the rule {rule['name']} does not work: {rule.get('lastError')}")
        return [alert for rule in rules for alert in rule["alerts"] if alert["state"] == "firing"]
