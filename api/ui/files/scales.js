// Round values for the axes of the timeline and the latency map.

const TIME_STEPS_S = [5, 10, 15, 30, 60, 120, 300, 600, 900, 1800];

/** Return at most `limit` ticks between two Unix times, each with a label. They are round in the local time zone. */
export function timeTicks(since, until, limit) {
  const step = TIME_STEPS_S.find((one) => (until - since) / one <= limit) ?? TIME_STEPS_S.at(-1);
  const offset = new Date(until * 1000).getTimezoneOffset() * 60;
  const ticks = [];
  for (let at = Math.ceil((since - offset) / step) * step + offset; at <= until; at += step) {
    ticks.push({ at, label: timeOfDay(at, step < 60) });
  }
  return ticks;
}

/** Format a Unix time on the 24-hour clock, which keeps tick labels short. */
export function timeOfDay(unixSeconds, hasSeconds = true) {
  return new Date(unixSeconds * 1000).toTimeString().slice(0, hasSeconds ? 8 : 5);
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
