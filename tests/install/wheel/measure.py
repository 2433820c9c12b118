"""Measures the time from `start()` to a ready broker. Run it with a Python that has the wheel installed."""

import statistics
import time

RUNS = 30


def main() -> None:
    began = time.perf_counter()
    import chronik

    print(f"import: {(time.perf_counter() - began) * 1000:.1f} ms")
    times = []
    for _ in range(RUNS):
        began = time.perf_counter()
        with chronik.start():
            times.append((time.perf_counter() - began) * 1000)
    print(f"start(): first {times[0]:.1f} ms; of {RUNS}: minimum {min(times):.1f}, ", end="")
    print(f"median {statistics.median(times):.1f}, maximum {max(times):.1f} ms")


if __name__ == "__main__":
    main()
