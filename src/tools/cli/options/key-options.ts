/** The output of single-key commands: keys, values, read metadata and missing keys. */
import { isUtf8 } from 'node:buffer';
import type { KeyFacts, Served } from '../../../protocol/calls/index.js';
import { escapeToOneLine, exitCodes } from '../../terminal/index.js';
import type { Context } from '../frame/context.js';
import { warnIfQuorumMissed } from './leaderless-options.js';

/** A value in JSON output: text if it is valid UTF-8, otherwise base64, as in the NATS API. */
export const valueFields = (value: Buffer): { value: string } | { valueB64: string } =>
  isUtf8(value) ? { value: value.toString() } : { valueB64: value.toString('base64') };

export const keyFields = (key: Buffer): { key: string } | { keyB64: string } =>
  isUtf8(key) ? { key: key.toString() } : { keyB64: key.toString('base64') };

/** The metadata of a read in JSON output. */
export const metadataFields = (metadata: KeyFacts): object => ({
  ...(metadata.context === undefined ? { revision: metadata.revision } : {}),
  ...consistencyFields(metadata),
  ...(metadata.expiresAtMs === undefined ? {} : { expiresAtMs: metadata.expiresAtMs }),
});

export function consistencyFields(readMetadata: Served): object {
  const { consistency, maybeStale, stalenessMs, context, copies, quorum, overlap } = readMetadata;
  return {
    consistency,
    maybeStale,
    ...(stalenessMs === undefined ? {} : { stalenessMs }),
    ...(context === undefined ? {} : { context, copies, quorum, overlap }),
  };
}

/** Warns on stderr if a read may be stale, because text output shows only the value. */
export function warnIfStale(context: Context, readMetadata: Served): void {
  const { maybeStale, consistency, stalenessMs } = readMetadata;
  // In a leaderless bucket nearly every read may be stale, so warn only about a missed quorum.
  if (readMetadata.context !== undefined) {
    warnIfQuorumMissed(context, readMetadata, 'read from');
    return;
  }
  if (!maybeStale) return;
  const ageText = stalenessMs === undefined ? '' : `, at most ${stalenessMs} ms old`;
  context.remark(`kvctl: possibly stale: read with consistency ${consistency}${ageText}\n`);
}

export function reportKeyNotFound(context: Context, key: string): number {
  context.io.err.write(`kvctl: NOT_FOUND: no such key: ${escapeToOneLine(key)}\n`);
  if (key.endsWith('*')) {
    context.io.err.write(
      'kvctl: * is read as part of the key, not as a pattern. To list keys use scan PREFIX, and to delete them del --prefix PREFIX\n',
    );
  }
  if (key === 'help') context.warn('help is read as a key. For the help of a command, use --help');
  return exitCodes.notFound;
}
