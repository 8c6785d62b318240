/** Formats the changes of a watch, one per line. Each sibling gets its own line, except in JSON. */
import type { ResetReason, WatchedChange } from '../../../client/connection/index.js';
import { inOneLine, jsonLine } from '../../terminal/index.js';
import type { Context } from '../frame/context.js';
import { keyFields, valueFields } from './key-options.js';
import { siblingFields } from './merging-options.js';
import { shownKey, shownRevision, shownValue } from './shown.js';

/** `caughtUp` means that all existing keys have been sent. `reset` means that all keys will be sent again. */
export type Sign = 'caughtUp' | 'reset';

const caughtUpWords = 'up to date; watching for changes until Ctrl-C';
const resetCauses: Readonly<Record<ResetReason, string>> = {
  expired: 'the cluster no longer knows which keys were deleted since the last position of this watch',
  replaced: 'the bucket was replaced by another one of the same name',
  diverged: 'the cluster was replaced, restored or rolled back',
};

const opWidth = 'expire'.length;
const noBytes = Buffer.alloc(0);

export function changeLine(context: Context, change: WatchedChange): string {
  const { op, key, value = noBytes, revision, expiresAtMs, siblings } = change;
  if (context.args.output === 'json') {
    return jsonLine({
      op,
      ...keyFields(key),
      ...(op === 'put' ? valueFields(value) : {}),
      ...siblingFields(siblings),
      ...(revision === 0 ? {} : { revision }),
      ...(expiresAtMs === 0 ? {} : { expiresAtMs }),
    });
  }
  return (siblings ?? [value]).map((each) => textLine(context, change, each)).join('');
}

function textLine(context: Context, change: WatchedChange, value: Buffer): string {
  const { op, key } = change;
  const isPut = op === 'put';
  if (context.args.output === 'raw') {
    const parts = [op, context.keyText(key), ...(isPut ? [context.valueText(value)] : [])];
    return `${parts.join('\t')}\n`;
  }
  const time = new Date(context.clock.wallMs()).toTimeString().slice(0, 8);
  const shown = [time, op.padEnd(opWidth), shownKey(context, key), shownRevision(change)];
  return `${inOneLine([...shown, ...(isPut ? [shownValue(value)] : [])].join('  '))}\n`;
}

/** With JSON output, returns the event as a line. Otherwise writes a message to stderr and returns an empty string. */
export function reportWatchEvent({ io, args }: Context, sign: Sign, reason?: ResetReason): string {
  if (args.output === 'json') return jsonLine({ op: sign, ...(reason && { reason }) });
  const resetWords = `${resetCauses[reason ?? 'expired']}. The watch was reset: discard its earlier output, because all keys are listed again`;
  io.err.write(`kvctl: ${sign === 'reset' ? resetWords : caughtUpWords}\n`);
  return '';
}
