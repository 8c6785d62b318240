/** Parses on/off values. */
import { RingraftError } from '../index.js';

/** Accepts `on`, `off` and their usual synonyms. Returns undefined for any other text. */
export function tryParseSwitch(text: string): boolean | undefined {
  const word = text.trim().toLowerCase();
  if (['on', 'true', 'yes', '1'].includes(word)) return true;
  if (['off', 'false', 'no', '0'].includes(word)) return false;
  return undefined;
}

export function parseSwitch(text: string, label: string): boolean {
  const isOn = tryParseSwitch(text);
  if (isOn === undefined) throw new RingraftError('BAD_REQUEST', `${label} must be on or off, not ${text || 'empty'}`);
  return isOn;
}
