/** kvctl lease: lists, shows, grants, renews and revokes leases. */
import { isRingraftError, mapConcurrent, RingraftError, toJsonBytes } from '../../../base/index.js';
import { formatAge, parseDuration, pluralize, shellQuote } from '../../../base/text/index.js';
import type { KeyClient } from '../../../client/core/index.js';
import { lockOfLease, readQueue } from '../../../client/locks/index.js';
import { placementBytes } from '../../../protocol/ring/index.js';
import { fetchLeases } from '../../../router/admin-tasks/index.js';
import { escapeToOneLine, exitCodes } from '../../terminal/index.js';
import { lookUpBucket } from '../connection/bucket-lookup.js';
import { operand } from '../frame/arguments.js';
import { defineCommand } from '../frame/command.js';
import type { Context } from '../frame/context.js';
import { keyFields } from '../options/key-options.js';

const columns = [
  { name: 'NAME' },
  { name: 'REVISION', right: true },
  { name: 'LEFT', right: true },
  { name: 'OF', right: true },
  { name: 'KEYS', right: true },
];

const maxConcurrentQueueReads = 64;

/** Finds out which leases hold a lock and which wait for one, and their clients' names. A queue that cannot be read does not fail the listing. */
async function lockRolesOf(context: Context, keyClient: KeyClient, leaseNames: readonly string[]) {
  const locks = new Map(
    leaseNames.flatMap((name) => lockOfLease(name) ?? []).map((lock) => [`${lock.name}/${lock.kind}`, lock]),
  );
  let failure: RingraftError | undefined;
  const queues = await mapConcurrent([...locks.values()], maxConcurrentQueueReads, async (lock) => {
    if (failure !== undefined) return [];
    return readQueue({ keyClient, bucket: context.args.bucket }, lock, context.timeoutMs).catch((error: unknown) => {
      if (!isRingraftError(error)) throw error;
      failure = error;
      return [];
    });
  });
  if (failure !== undefined) context.warn(`the holders of some locks could not be read: ${failure.message}`);
  return new Map(
    queues.flat().map(({ lease, isHolder, holder }) => [lease, { lock: isHolder ? 'holds' : 'waits', holder }]),
  );
}

const ls = defineCommand({
  name: 'ls',
  aliases: ['list'],
  describe: 'List the leases of a bucket, including the holders and waiters of its locks',
  examples: [['kvctl lease ls -b jobs', 'show the remaining TTL and key count of each lease']],
  epilogue: 'A terminal also shows who holds or waits for each lock. In a script, read `holder` from `-o json`.',
  async run(context) {
    const { io, timeoutMs, args } = context;
    const client = await context.connect();
    const { leases, silent, isTruncated } = await fetchLeases(client, args.bucket, timeoutMs);
    const roles = await lockRolesOf(
      context,
      client,
      leases.map(({ name }) => name.toString()),
    );
    const jsonLeases = leases.map(({ name, ...metadata }) => ({
      ...keyFields(name),
      ...metadata,
      ...roles.get(name.toString()),
    }));
    const lockFields = roles.size === 0 ? [] : (['lock', 'holder'] as const);
    const rows = leases.map(({ name, revision, leftMs, grantedMs, keyCount }) => [
      context.keyText(name),
      String(revision),
      formatAge(leftMs),
      formatAge(grantedMs),
      String(keyCount),
      ...lockFields.map((field) => roles.get(name.toString())?.[field] ?? '-'),
    ]);
    const table = context.table([...columns, ...lockFields.map((field) => ({ name: field.toUpperCase() }))], rows);
    await context.print({ bucket: args.bucket, leases: jsonLeases, silent }, table);
    if (silent.length > 0) io.err.write(`kvctl: ${silent.join(', ')} did not respond, so the list may be incomplete\n`);
    if (isTruncated) io.err.write('kvctl: the list is incomplete, because the bucket has too many leases to show\n');
  },
});

function reportLeaseNotFound({ io }: Context, name: string): number {
  io.err.write(`kvctl: NOT_FOUND: no such lease: ${escapeToOneLine(name)}\n`);
  return exitCodes.notFound;
}

const show = defineCommand({
  name: 'show',
  aliases: ['timetolive'],
  describe: 'Show the TTL and attached keys of a lease',
  args: { name: operand('Lease name') },
  async run(context, args) {
    const { timeoutMs } = context;
    const name = context.parseKey(args.name);
    const client = await context.connectKeyClient();
    const leaseInfo = await client.lease(context.args.bucket, name, { timeoutMs });
    if (leaseInfo === undefined) return reportLeaseNotFound(context, args.name);
    const { keys, ...metadata } = leaseInfo;
    const { leftMs, grantedMs, revision, keyCount } = metadata;
    const ttlText = `${formatAge(leftMs)} left of ${formatAge(grantedMs)}`;
    const lines = keys.map((key) => `${context.keyText(key)}\n`);
    const moreKeysText = keyCount > keys.length ? `... and ${keyCount - keys.length} more\n` : '';
    await context.print(
      { ...keyFields(name), ...metadata, keys: keys.map(toJsonBytes) },
      `${ttlText}, revision ${revision}, ${pluralize(keyCount, 'key')}\n${lines.join('')}${moreKeysText}`,
    );
    return exitCodes.ok;
  },
});

const isRefusedWithoutTag = (error: unknown, name: Buffer): error is RingraftError =>
  isRingraftError(error, 'BAD_REQUEST') && placementBytes(name).length === name.length;

/** If a sharded bucket has refused a name without a hash tag, returns an error that shows the command with one. */
async function withTagAdvice(context: Context, name: Buffer, ttl: string, error: unknown): Promise<unknown> {
  if (!isRefusedWithoutTag(error, name)) return error;
  // A failure here must not hide the original error.
  const bucket = (await lookUpBucket(context, context.args.bucket, name).catch(() => undefined))?.bucket;
  if (bucket === undefined || bucket.ordered === true || bucket.merging !== undefined) return error;
  const taggedName = context.keyText(Buffer.concat([Buffer.from('{'), name, Buffer.from('}')]));
  const problem =
    'a lease name must contain a hash tag in braces, and the keys attached to the lease must have the same tag';
  const command = `kvctl lease grant ${shellQuote(taggedName)} ${shellQuote(ttl)}${context.typedBucketOption}`;
  return new RingraftError('BAD_REQUEST', `${problem}. For example: ${command}`, { cause: error });
}

const grant = defineCommand({
  name: 'grant',
  describe: 'Create a lease; it expires unless it is renewed within its TTL',
  args: {
    name: operand('Lease name; in a sharded bucket it needs a {tag}, which the attached keys must have too'),
    ttl: operand('TTL of the lease (10s, 5m)'),
  },
  examples: [
    ["kvctl lease grant '{mail}/worker' 30s", "then: kvctl put '{mail}/address' 10.0.0.7 --lease '{mail}/worker'"],
  ],
  async run(context, args) {
    const name = context.parseKey(args.name);
    const client = await context.connectKeyClient();
    const { bucket } = context.args;
    const { ttl } = args;
    const { revision } = await client
      .grant(bucket, name, parseDuration(ttl), { timeoutMs: context.timeoutMs })
      .catch(async (error: unknown) => {
        throw await withTagAdvice(context, name, ttl, error);
      });
    await context.print({ ...keyFields(name), revision }, `revision ${revision}\n`);
  },
});

const renew = defineCommand({
  name: 'renew',
  aliases: ['keep-alive'],
  describe: 'Reset a lease to its full TTL; exit code 4 if it has expired or was revoked',
  args: { name: operand('Lease name') },
  async run(context, args) {
    const name = context.parseKey(args.name);
    const client = await context.connectKeyClient();
    const { revision } = await client.renew(context.args.bucket, name, { timeoutMs: context.timeoutMs });
    await context.print({ ...keyFields(name), revision }, `revision ${revision}\n`);
  },
});

const revoke = defineCommand({
  name: 'revoke',
  aliases: ['rm'],
  describe: 'Revoke a lease and delete its attached keys; revoking the holder of a lock frees the lock',
  args: { name: operand('Lease name, as `kvctl lease ls` shows it') },
  async run(context, args) {
    const name = context.parseKey(args.name);
    const client = await context.connectKeyClient();
    const { found, revision } = await client
      .revoke(context.args.bucket, name, { timeoutMs: context.timeoutMs })
      .catch((error: unknown) => {
        if (!isRefusedWithoutTag(error, name)) throw error;
        const advice = `\`kvctl lease ls${context.typedBucketOption}\` shows the names, and which lease holds a lock`;
        throw new RingraftError('BAD_REQUEST', `${error.message}. ${advice}`, { fields: error.fields, cause: error });
      });
    await context.print({ ...keyFields(name), found, revision }, '');
    return found ? exitCodes.ok : reportLeaseNotFound(context, args.name);
  },
});

export const lease = defineCommand({
  name: 'lease',
  describe: 'Grant, renew, inspect and revoke leases',
  takesData: true,
  subcommands: [ls, show, grant, renew, revoke],
});
