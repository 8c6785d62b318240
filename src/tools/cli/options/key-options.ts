/** The options of single-key commands, and the output of read results. */
import { isUtf8 } from 'node:buffer';
import { parseCount, parseDuration } from '../../../base/text/index.js';
import type { KeyFacts, ReadOptions, Served, WriteOptions } from '../../../client/core/index.js';
import { escapeToOneLine, exitCodes } from '../../terminal/index.js';
import { type Arguments, availableOptionOf, flagArg, optionalStringArg } from '../frame/command.js';
import type { Context } from '../frame/context.js';
import type { Argv } from '../frame/yargs.js';
import {
  leaderlessReadOptions,
  leaderlessWriteOptions,
  warnIfQuorumMissed,
  withLeaderlessReadOptions,
} from './leaderless-options.js';

/** A value in JSON output: text if it is valid UTF-8, otherwise base64, as in the NATS API. */
export const valueFields = (value: Buffer): { value: string } | { valueB64: string } =>
  isUtf8(value) ? { value: value.toString() } : { valueB64: value.toString('base64') };

export const keyFields = (key: Buffer): { key: string } | { keyB64: string } =>
  isUtf8(key) ? { key: key.toString() } : { keyB64: key.toString('base64') };

export const withReadOptions = (parser: Argv): Argv =>
  withLeaderlessReadOptions(parser)
    .option('read-quorum', {
      alias: 'R',
      type: 'string',
      requiresArg: true,
      describe: 'With --consistency quorum or a leaderless bucket: replicas that must respond [default: a majority]',
    })
    .option('max-staleness', {
      type: 'string',
      requiresArg: true,
      describe: 'With --consistency one: maximum staleness (500ms, 5s)',
    })
    .option('available', {
      type: 'boolean',
      describe: 'Fall back to a possibly stale read if there is no leader [default: set by the bucket mode]',
    });

export const revisionOption = { type: 'string', requiresArg: true } as const;

export const withRequestId = (parser: Argv): Argv =>
  parser.option('request-id', {
    type: 'string',
    requiresArg: true,
    describe: 'Idempotency key: the write is applied once, even if it is retried',
  });

export const ttlOption = {
  type: 'string',
  requiresArg: true,
  describe: 'Expire the key after this duration (10s, 5m, 1h)',
} as const;

export const keepTtlOption = {
  type: 'boolean',
  describe: "An existing key keeps its expiry time; --ttl and the bucket's TTL apply only to a new key",
} as const;

export function readOptions(context: Context, args: Arguments): ReadOptions {
  const { consistency } = context.args;
  const readQuorum = optionalStringArg(args, 'readQuorum');
  const maxStaleness = optionalStringArg(args, 'maxStaleness');
  const revision = optionalStringArg(args, 'revision');
  return {
    timeoutMs: context.timeoutMs,
    ...(consistency === undefined ? {} : { consistency }),
    ...(readQuorum === undefined ? {} : { readQuorum: parseCount(readQuorum, '--read-quorum', 1) }),
    ...(maxStaleness === undefined ? {} : { maxStalenessMs: parseDuration(maxStaleness) }),
    ...(revision === undefined ? {} : { revision: parseCount(revision, '--revision', 1) }),
    ...availableOptionOf(args),
    ...leaderlessReadOptions(context, args),
  };
}

export function writeOptions(context: Context, args: Arguments): WriteOptions {
  const ttl = optionalStringArg(args, 'ttl');
  const revision = optionalStringArg(args, 'revision');
  const requestId = optionalStringArg(args, 'requestId');
  const lease = optionalStringArg(args, 'lease');
  return {
    timeoutMs: context.timeoutMs,
    ...(ttl === undefined ? {} : { ttlMs: parseDuration(ttl) }),
    ...(flagArg(args, 'keepTtl') ? { keepTtl: true } : {}),
    ...(revision === undefined ? {} : { ifRevision: parseCount(revision, '--revision') }),
    ...(flagArg(args, 'absent') ? { ifAbsent: true } : {}),
    ...(requestId === undefined ? {} : { requestId }),
    ...(lease === undefined ? {} : { lease: context.parseKey(lease) }),
    ...(flagArg(args, 'purge') ? { purge: true } : {}),
    ...leaderlessWriteOptions(context, args),
  };
}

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
  if (!maybeStale || context.args.output === 'json') return;
  const ageText = stalenessMs === undefined ? '' : `, at most ${stalenessMs} ms old`;
  context.io.err.write(`kvctl: possibly stale: read with consistency ${consistency}${ageText}\n`);
}

export function reportMissing(context: Context, key: string): number {
  context.io.err.write(`kvctl: NOT_FOUND: no such key: ${escapeToOneLine(key)}\n`);
  if (key.endsWith('*')) {
    context.io.err.write(
      'kvctl: * is read as part of the key, not as a pattern. To list keys use scan PREFIX, and to delete them del --prefix PREFIX\n',
    );
  }
  if (key === 'help') context.warn('help is read as a key. For the help of a command, use --help');
  return exitCodes.notFound;
}
