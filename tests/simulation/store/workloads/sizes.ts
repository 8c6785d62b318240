/**
 * Measures a bucket as `kvctl bucket info` does. Unless the scan fell back to a replica that may be stale:
 *
 * 1. It counts each key in a version that the key had during the call, and a complete scan misses no key.
 * 2. A value counts with its length, also if it is in a value file. Only older versions add to that.
 */

import type { KeyClient } from '../../../../src/client/core/index.js';
import type { ScanItem, ScanOptions } from '../../../../src/protocol/calls/index.js';
import { measureBucket } from '../../../../src/router/admin-tasks/index.js';
import { type CallWindow, type CheckedCall, validateValue } from '../checkers/reads.js';
import { describeVersion } from '../oracle/oracle.js';
import type { ClientProgram } from '../program.js';
import type { StoreRun } from '../run.js';

/** A node derives a value's length from its stored size, whose header and checksum vary by this much. */
const slackBytes = 8;

function validateItem(callWindow: CallWindow, { key: name, revision, valueBytes }: ScanItem): string | undefined {
  const { oracle, fromMs } = callWindow;
  const key = name.toString();
  const versions = oracle.versionsSince(key, fromMs);
  const value = versions.find((version) => version.revision === revision)?.value;
  if (value === undefined) return `${key} is counted at revision ${revision}, but had ${versions.map(describeVersion)}`;
  if (valueBytes === undefined) return `${key} has no size`;
  const extraBytes = valueBytes - Buffer.byteLength(value);
  const hasVersions = oracle.settingsHistory.some(({ ordered, history = 1 }) => ordered === true || history > 1);
  // A restored record has the versions that it had in the backup.
  const mayBeLarger = hasVersions || oracle.versionsOf(key).some(({ isRestored }) => isRestored);
  if (extraBytes >= -slackBytes && (extraBytes <= slackBytes || mayBeLarger)) return undefined;
  return `${key} counts ${valueBytes} bytes for a value of ${Buffer.byteLength(value)}`;
}

export async function checkBucketSize(
  run: StoreRun,
  { keyClient, clock }: ClientProgram,
  call: CheckedCall,
): Promise<void> {
  const items = new Map<string, ScanItem>();
  let mayBeStale = false;
  const onLevel: ScanOptions['onLevel'] = (level) => {
    mayBeStale ||= level === 'one';
  };
  const observedClient: Pick<KeyClient, 'scan'> = {
    async *scan(bucket, options) {
      for await (const item of keyClient.scan(bucket, { ...options, onLevel })) {
        items.set(item.key.toString(), item);
        yield item;
      }
    },
  };
  const size = await measureBucket(observedClient, call.bucket, { clock, timeoutMs: 1000 });
  call.check('size', (callWindow) => {
    if (size.keys !== items.size) return `${size.keys} keys are counted for ${items.size}`;
    if (mayBeStale) return undefined;
    const uncountedKeys = size.isComplete ? [...callWindow.oracle.keys.keys()].filter((key) => !items.has(key)) : [];
    return [
      ...[...items.values()].map((item) => validateItem(callWindow, item)),
      ...uncountedKeys.map((key) => validateValue(callWindow, key, undefined)),
    ].find((problem) => problem !== undefined);
  });
  if (!mayBeStale && size.isComplete && (size.bytes ?? 0) > 0) run.effects.record('size', call.bucket);
}
