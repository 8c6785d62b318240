/** The `max_payload` that a restore needs. It sends all versions of a key in one message, whereas a backup can use several. */
import { type BucketId, highest, orderedPrefixBytes } from '../../../base/index.js';
import { batchOverheadBytes, operationBytes, restoreOperation } from '../../../protocol/calls/index.js';
import { maxOrdinaryValueBytes, maxPayloadNeededForValue } from '../../../protocol/wire/index.js';
import { type BackupLine, restoredKey } from '../data-files/line-format.js';

/** The most by which the message for a key can exceed the key's line. */
const maxOverheadBytes = 256;

/** Returns the `max_payload` for the keys of these lines that exceed `maxPayloadBytes`, or 0 if there are none. */
export function payloadNeededToRestore(lines: Buffer, maxPayloadBytes: number): number {
  let neededBytes = 0;
  for (let start = 0; lines.length - start + maxOverheadBytes > maxPayloadBytes && start < lines.length;) {
    const end = lines.indexOf('\n', start) + 1 || lines.length;
    if (end - start + maxOverheadBytes > maxPayloadBytes)
      neededBytes = Math.max(neededBytes, payloadNeededForLine(lines.toString('utf8', start, end)));
    start = end;
  }
  return neededBytes > maxPayloadBytes ? neededBytes : 0;
}

/** Counts the prefix of an ordered bucket for every key. */
function payloadNeededForLine(text: string): number {
  const line = JSON.parse(text) as BackupLine;
  const key = restoredKey(line, 0, 0);
  if (key === undefined) return 0;
  const messageBytes =
    operationBytes(restoreOperation(line.bucket as BucketId, key)) + orderedPrefixBytes + batchOverheadBytes;
  const valueBytes = highest(key.versions.map(({ value }) => value.length));
  if (valueBytes <= maxOrdinaryValueBytes) return messageBytes;
  const isLeaderless = line.revision === undefined;
  return Math.max(messageBytes, maxPayloadNeededForValue(valueBytes, isLeaderless));
}
