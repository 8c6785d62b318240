/** Formats the changes of a watch, one per line. Each sibling gets its own line, except in JSON. */
import type { ResetReason, WatchedChange } from '../../../../client/connection/index.js';
import type { RevisionGap } from '../../../../protocol/wire/index.js';
import { escapeToOneLine, jsonLine } from '../../../terminal/index.js';
import type { Context } from '../../frame/context.js';
import { keyFields, valueFields } from '../../options/key-options.js';
import { siblingFields } from '../../options/leaderless-options.js';
import { formatKeyCell, formatRevisionCell, formatValueCell } from '../../output/table-cells.js';

/** `caughtUp` means that all existing keys have been sent. `reset` means that all keys will be sent again. */
export type WatchMarker = 'caughtUp' | 'reset';

const caughtUpMessage = 'up to date; watching for changes until Ctrl-C';
const resetCauses: Readonly<Record<ResetReason, string>> = {
  expired: 'the cluster no longer knows which keys were deleted since the last position of this watch',
  replaced: 'the bucket was replaced by another one of the same name',
  diverged: 'the cluster was replaced, restored or rolled back',
};

const opWidth = 'expire'.length;
const emptyValue = Buffer.alloc(0);

export function changeLine(context: Context, change: WatchedChange, gap?: RevisionGap): string {
  const { op, key, value = emptyValue, revision, expiresAtMs, siblings } = change;
  if (context.wantsJson) {
    return jsonLine({
      op,
      ...keyFields(key),
      ...(op === 'put' ? valueFields(value) : {}),
      ...siblingFields(siblings),
      ...(revision === 0 ? {} : { revision }),
      ...(expiresAtMs === 0 ? {} : { expiresAtMs }),
      ...(gap && { gap }),
    });
  }
  if (gap !== undefined)
    context.io.err.write(
      `kvctl: changes from revision ${gap.fromRevision} to ${gap.toRevision} may be missing, because the bucket's history no longer retains them\n`,
    );
  return (siblings ?? [value]).map((sibling) => textLine(context, change, sibling)).join('');
}

function textLine(context: Context, change: WatchedChange, value: Buffer): string {
  const { op, key } = change;
  const isPut = op === 'put';
  if (context.args.output === 'raw') {
    const columns = [op, context.keyText(key), ...(isPut ? [context.valueText(value)] : [])];
    return `${columns.join('\t')}\n`;
  }
  const time = new Date(context.clock.wallMs()).toTimeString().slice(0, 8);
  const columns = [time, op.padEnd(opWidth), formatKeyCell(context, key), formatRevisionCell(change)];
  return `${escapeToOneLine([...columns, ...(isPut ? [formatValueCell(context, value)] : [])].join('  '))}\n`;
}

/** With JSON output, returns the event as a line. Otherwise writes a message to stderr and returns an empty string. */
export function reportWatchEvent({ io, wantsJson }: Context, marker: WatchMarker, reason?: ResetReason): string {
  if (wantsJson) return jsonLine({ op: marker, ...(reason && { reason }) });
  const resetMessage = `${resetCauses[reason ?? 'expired']}. The watch was reset: discard its earlier output, because all keys are listed again`;
  io.err.write(`kvctl: ${marker === 'reset' ? resetMessage : caughtUpMessage}\n`);
  return '';
}
