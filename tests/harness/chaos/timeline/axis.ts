/**
 * Maps timestamps to positions on the timeline. The order of all timestamps must be visible, and an idle minute must
 * not squeeze the milliseconds that matter. Distinct timestamps are therefore a minimum distance apart, busy intervals
 * share the width in proportion to their length, and long idle intervals are shortened.
 */
import { countBelow } from '../../../../src/tools/checker/index.js';

export type TimeSpan = { readonly fromMs: number; readonly toMs: number };

export type TimeAxis = {
  readonly width: number;
  xOf(ms: number): number;
  /** The timestamps to label, far enough apart for their labels to fit. */
  readonly ticks: readonly number[];
  /** The midpoint and real length of each shortened interval. */
  readonly breaks: readonly { readonly x: number; readonly lengthMs: number }[];
};

const busyWidth = 620;
const minStep = 18;
const breakWidth = 48;
const tickDistance = 100;

/** `busySpans` lists the intervals in which operations were in flight. `extraTimestamps` lists further timestamps to place. */
export function axisOf(busySpans: readonly TimeSpan[], extraTimestamps: readonly number[]): TimeAxis {
  const timestamps = [
    ...new Set([...busySpans.flatMap(({ fromMs, toMs }) => [fromMs, toMs]), ...extraTimestamps]),
  ].sort((a, b) => a - b);
  const isBusy = (from: number, to: number): boolean =>
    busySpans.some((span) => span.fromMs <= from && span.toMs >= to);
  const steps = timestamps.slice(1).map((to, index) => {
    const from = timestamps[index] as number;
    return { from, lengthMs: to - from, isBusy: isBusy(from, to) };
  });
  const busyMs = steps.reduce((sum, step) => sum + (step.isBusy ? step.lengthMs : 0), 0);
  const scale = busyWidth / Math.max(busyMs, 1e-6);
  const positions = [0];
  const breaks: { x: number; lengthMs: number }[] = [];
  for (const step of steps) {
    const x = positions.at(-1) as number;
    const naturalWidth = minStep + step.lengthMs * scale;
    const isBreak = !step.isBusy && naturalWidth > breakWidth;
    if (isBreak) breaks.push({ x: x + breakWidth / 2, lengthMs: step.lengthMs });
    positions.push(x + (isBreak ? breakWidth : naturalWidth));
  }
  const xOf = (ms: number): number => {
    const nextIndex = countBelow(timestamps, ms);
    if (nextIndex >= timestamps.length) return positions.at(-1) ?? 0;
    if (nextIndex === 0 || timestamps[nextIndex] === ms) return positions[nextIndex] ?? 0;
    const [from, to] = [timestamps[nextIndex - 1] as number, timestamps[nextIndex] as number];
    const [left, right] = [positions[nextIndex - 1] as number, positions[nextIndex] as number];
    return left + ((ms - from) / (to - from)) * (right - left);
  };
  return { width: positions.at(-1) as number, xOf, ticks: ticksOf(timestamps, xOf), breaks };
}

function ticksOf(timestamps: readonly number[], xOf: (ms: number) => number): number[] {
  const ticks: number[] = [];
  for (const timestamp of timestamps) {
    const lastTick = ticks.at(-1);
    if (lastTick === undefined || xOf(timestamp) - xOf(lastTick) >= tickDistance) ticks.push(timestamp);
  }
  return ticks;
}
