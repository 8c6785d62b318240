/** What a command says of the versions that a bucket keeps of a key whose time is over. */
import type { Command, MapBucket } from '../../../protocol/wire/index.js';

export function keptVersions(bucket: MapBucket | undefined): Pick<Command, 'maxVersions' | 'versionsTtlMs'> {
  const { history: maxVersions = 0, ttlMs = 0 } = bucket ?? {};
  // What is left of a key stays for as long as a value does.
  return { maxVersions, versionsTtlMs: maxVersions > 1 ? ttlMs : 0 };
}
