/** Parses the text that a user types for a bucket setting, in kvctl or in the console. Pure. */
import { RingraftError } from '../../base/index.js';
import { parseCount, parseDuration, parseSize, parseSwitch } from '../../base/text/index.js';
import type { BucketSetting } from '../../protocol/wire/index.js';

/** `settingName` names the setting in error messages. */
export function parseSetting({ kind, words: choices = [] }: BucketSetting, text: string, settingName: string): unknown {
  switch (kind) {
    case 'text':
      return text;
    case 'labels':
      try {
        return JSON.parse(text);
      } catch {
        throw new RingraftError(
          'BAD_REQUEST',
          `${settingName} must be a JSON object, such as {"owner":"shop"}, not ${text}`,
        );
      }
    case 'boolean':
    case 'switch':
      return parseSwitch(text, settingName);
    case 'duration':
      return parseDuration(text, 0);
    case 'size':
      return parseSize(text);
    case 'count':
      return parseCount(text, settingName, 1);
    case 'fraction':
      if (/^\d*\.?\d+$/.test(text) && Number(text) <= 1) return Number(text);
      throw new RingraftError('BAD_REQUEST', `${settingName} must be a number from 0 to 1, not ${text}`);
    case 'choice':
    case 'policy':
      if (choices.includes(text)) return text;
      throw new RingraftError('BAD_REQUEST', `${settingName} must be one of ${choices.join(', ')}, not ${text}`);
  }
}
