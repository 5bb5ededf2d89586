// Round values for the axes of the timeline and the latency map.

import { timestamp, zoneOffset } from "./time.js";

const TIME_STEPS_S = [5, 10, 15, 30, 60, 120, 300, 600, 900, 1800, ...[1, 2, 3, 6, 12, 24, 48, 72].map((hours) => hours * 3600)];

/** Return at most `limit` ticks between two Unix times. They are round in the local time zone; midnight shows the date. */
export function timeTicks(since, until, limit) {
  const step = TIME_STEPS_S.find((one) => (until - since) / one <= limit) ?? TIME_STEPS_S.at(-1);
  const offset = zoneOffset(since);
  const ticks = [];
  for (let even = Math.ceil((since + offset) / step) * step - offset; even <= until; even += step) {
    const at = step > 3600 ? even + offset - zoneOffset(even) : even; // daylight saving time may begin or end
    const [date, time] = timestamp(at).split(" ");
    ticks.push({ at, label: time === "00:00:00" ? date.slice(5) : time.slice(0, step < 60 ? 8 : 5) });
  }
  return ticks;
}

/** Round a positive number down to 1, 2 or 5 times a power of ten. */
export function roundDown(value) {
  const power = 10 ** Math.floor(Math.log10(value));
  return ([5, 2].find((factor) => factor * power <= value) ?? 1) * power;
}

/** Format a round duration without trailing zeros: 50 µs, 2 ms, 1.5 s. */
export function duration(seconds) {
  const [size, unit] = [[1, "s"], [1e-3, "ms"]].find(([one]) => seconds >= one * 0.999) ?? [1e-6, "µs"];
  return `${Number((seconds / size).toPrecision(3))} ${unit}`;
}
