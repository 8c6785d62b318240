/**
 * Measures a bucket as `kvctl bucket info` does. Unless the scan fell back to a replica that may be stale:
 *
 * 1. It counts each key in a version that the key had during the call, and a complete scan misses no key.
 * 2. A value counts with its length, also if it is in a value file. Only older versions add to that.
 */
import { measureBucket } from '../../../src/client/admin/index.js';
import type { KeyClient, ScanItem, ScanOptions } from '../../../src/client/core/index.js';
import type { Program } from './program.js';
import { type Call, type Moment, wrongValue } from './reads.js';
import type { Run } from './run.js';
import { describe } from './truth.js';

/** A node derives a value's length from its stored size, whose header and checksum vary by this much. */
const slackBytes = 8;

function wrongItem(moment: Moment, { key: name, revision, valueBytes }: ScanItem): string | undefined {
  const { site, truth, fromMs } = moment;
  const key = name.toString();
  const versions = truth.since(key, fromMs);
  const value = versions.find((version) => version.revision === revision)?.value;
  if (value === undefined) return `${key} is counted at revision ${revision}, but had ${versions.map(describe)}`;
  if (valueBytes === undefined) return site.beganWithoutLineage ? undefined : `${key} has no size`;
  const extra = valueBytes - Buffer.byteLength(value);
  const hasVersions = truth.settings.some(({ ordered, history = 1 }) => ordered === true || history > 1);
  // A restored record has the versions that it had in the backup.
  const mayBeLarger = hasVersions || truth.versionsOf(key).some(({ isRestored }) => isRestored);
  if (extra >= -slackBytes && (extra <= slackBytes || mayBeLarger)) return undefined;
  return `${key} counts ${valueBytes} bytes for a value of ${Buffer.byteLength(value)}`;
}

export async function measure(run: Run, { keys, clock }: Program, call: Call): Promise<void> {
  const items = new Map<string, ScanItem>();
  let mayBeStale = false;
  const onLevel: ScanOptions['onLevel'] = (level) => {
    mayBeStale ||= level === 'one';
  };
  const observed: Pick<KeyClient, 'scan'> = {
    async *scan(bucket, options) {
      for await (const item of keys.scan(bucket, { ...options, onLevel })) {
        items.set(item.key.toString(), item);
        yield item;
      }
    },
  };
  const size = await measureBucket(observed, call.bucket, { clock, timeoutMs: 1000 });
  call.judge('size', (moment) => {
    if (size.keys !== items.size) return `${size.keys} keys are counted for ${items.size}`;
    if (mayBeStale) return undefined;
    const uncounted = size.isComplete ? [...moment.truth.keys.keys()].filter((key) => !items.has(key)) : [];
    return [
      ...[...items.values()].map((item) => wrongItem(moment, item)),
      ...uncounted.map((key) => wrongValue(moment, key, undefined)),
    ].find((wrong) => wrong !== undefined);
  });
  if (!mayBeStale && size.isComplete && (size.bytes ?? 0) > 0) run.effects.note('size', call.bucket);
}
