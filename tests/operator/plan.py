"""The kinds of steps, and the lists that a seed draws from them. A list depends on its seed alone."""

import random
from collections.abc import Callable
from typing import NamedTuple

KINDS = {}
# The chance that a step is one that the step before suggests, and that a seed makes a file of steps rare.
FOLLOW_CHANCE = 0.65
RARE_CHANCE = 0.3
RARE_FACTOR = 0.1


class Skip(Exception):
    """The step does not apply now, and has changed nothing."""


class Kind(NamedTuple):
    perform: Callable
    weight: float
    then: list
    choices: dict


class Step(NamedTuple):
    name: str
    values: dict


def step(weight, then="", **choices):
    """Registers a function as a kind of step. It gets the world, and one of the `choices` for each parameter.

    `then` names the kinds that an operator is likely to take next. These inherit the parameters of the same name.
    """

    def register(perform):
        KINDS[perform.__name__] = Kind(perform, weight, then.split(), choices)
        return perform

    return register


def draw(seed, count):
    chance = random.Random(seed)
    files = sorted({kind.perform.__module__ for kind in KINDS.values() if kind.weight})
    factors = {file: RARE_FACTOR if chance.random() < RARE_CHANCE else 1 for file in files}
    weights = [kind.weight * factors.get(kind.perform.__module__, 0) for kind in KINDS.values()]
    drawn, inherited = [], {}

    def add(name):
        values = {key: chance.choice(choices) for key, choices in KINDS[name].choices.items()}
        values |= {key: inherited[key] for key in values if inherited.get(key) in KINDS[name].choices[key]}
        inherited.update(values)
        drawn.append(Step(name, values))

    add("start")
    add("push")
    while len(drawn) < count - 1:
        likely = KINDS[drawn[-1].name].then
        if likely and chance.random() < FOLLOW_CHANCE:
            add(chance.choice(likely))
        else:
            inherited.clear()
            add(chance.choices(list(KINDS), weights)[0])
    add("finish")
    return drawn


def show(steps):
    return "; ".join(" ".join([name, *(f"{key}={value}" for key, value in values.items())]) for name, values in steps)


def parse(text):
    """Inverts `show`. A parameter that is left out gets its first choice."""
    steps = []
    for name, *pairs in (part.split() for part in text.split(";")):
        values = {key: choices[0] for key, choices in KINDS[name].choices.items()}
        for key, value in (pair.split("=") for pair in pairs):
            values[key] = int(value) if value.isdigit() else value
        steps.append(Step(name, values))
    return steps
