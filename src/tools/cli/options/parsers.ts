/** The parsers of arguments that many commands have. */
import { parseCount, parseDuration, parseNumericId } from '../../../base/text/index.js';
import type { ArgumentParser } from '../frame/arguments.js';

export function countFrom(min: number): ArgumentParser<number> {
  return (text, label) => parseCount(text, label, min);
}

export function idFrom(min: number): ArgumentParser<number> {
  return (text, label) => parseNumericId(text, label, min);
}

export const durationMs = (text: string): number => parseDuration(text);

export const durationMsOrZero = (text: string): number => parseDuration(text, 0);
