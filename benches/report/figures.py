"""What the rounds of a measurement say together."""

import math
import statistics
import typing

# How likely it is at most that an interval misses the true median.
DOUBT = 0.05


class Figure(typing.NamedTuple):
    """A figure, and the least and the most that it may really be."""

    value: float
    low: float
    high: float

    @classmethod
    def exact(cls, value):
        return cls(value, value, value)

    @classmethod
    def median(cls, rounds):
        """The median of the rounds, and its confidence interval by the sign test, which holds however the
        rounds are spread. With fewer than six rounds there is none, and all of them are in it.

        A round is below the true median as often as a coin shows heads. The interval from the k-th least
        round to the k-th largest misses it only if fewer than k of all rounds are on one side, so it
        misses it as often as that many coins show fewer than k heads, or fewer than k tails. k is the
        largest number for which this is `DOUBT` at most.
        """
        ordered, k = sorted(rounds), 0
        missed = 2 / 2 ** len(ordered)
        while missed <= DOUBT:
            k += 1
            missed += 2 * math.comb(len(ordered), k) / 2 ** len(ordered)
        k = max(1, k)
        return cls(statistics.median(ordered), ordered[k - 1], ordered[-k])

    @classmethod
    def ratio(cls, rounds, others):
        """The median of the ratios between two ways that took turns. Both ways of a round were measured
        one shortly after the other, so what else the machine did is in both and not in their ratio."""
        return cls.median([one / other for one, other in zip(rounds, others, strict=True)])

    def shown(self, number, unit=""):
        """The figure, with its interval unless it is exact. `number` puts a number into words."""
        found = number(self.value) + unit
        if self.low == self.high:
            return found
        return f"{found} ({number(self.low)} to {number(self.high)})"


def digits(value):
    """Three digits, or all that stand before the point, or what there is up to a millionth."""
    if abs(value) >= 100:
        return f"{value:,.0f}"
    return f"{value:#.3g}" if abs(value) >= 0.001 else f"{value:.6f}"
