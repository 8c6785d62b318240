/** `Bucket.update`: read-modify-write of one key, retried after a conflict. */
import {
  type Clock,
  ConflictError,
  checkArgument,
  checkedOptions,
  copyOfError,
  isRingraftError,
  isThenable,
  optionKinds,
  RingraftError,
  systemRandom,
} from '../../base/index.js';
import { CallDeadline, type GetResult, type LookUpResult, type PutResult } from '../../protocol/calls/index.js';
import {
  type KeyClient,
  type LifetimeOptions,
  lifetimeOptions,
  lifetimeOptionsInTransaction,
  withLifetimeInquiry,
} from '../core/index.js';
import type { Changed, Entry } from './entries.js';
import type { IdempotentUpdate } from './idempotent-update.js';
import { type BucketAndKey, KeyTurn } from './key-turns.js';
import { acceptedOptions, type GetOptions, millisecondsOf, type PutOptions, type UpdateOptions } from './options.js';
import { mayBeRefusedBeforeShard } from './transact.js';

/** The bucket's operations on the key that is updated. */
export type UpdateDeps<Read, Write, Key> = {
  readonly client: Pick<KeyClient, 'scan' | 'lifetimeFallback'>;
  readonly target: BucketAndKey;
  readonly timeoutMs: number;
  readonly hasDefaultTimeout: boolean;
  readonly clock: Clock;
  readonly lookUp: (options: GetOptions) => Promise<LookUpResult>;
  readonly decode: (item: GetResult) => Entry<Read, Key>;
  readonly put: (value: Write, previous: Buffer | undefined, options: PutOptions<Write>) => Promise<PutResult>;
  readonly createIdempotentUpdate: (requestId: string, deadline: CallDeadline) => IdempotentUpdate<Read, Write, Key>;
};

type ChangeFunction<Read, Write> = (value: Read, siblings: readonly Read[]) => Write | Promise<Write>;

/** How long the program's function may keep the turn. */
const maxFunctionMs = 100;

export async function update<Read, Write, Key>(
  deps: UpdateDeps<Read, Write, Key>,
  key: Key,
  change: ChangeFunction<Read, Write>,
  options: UpdateOptions<Read>,
): Promise<Changed<Write, Key>> {
  checkArgument('the second argument of update', change, optionKinds.action);
  return new UpdateCall(deps, key, change, { ...checkedOptions(options, acceptedOptions.update) }).run();
}

class UpdateCall<Read, Write, Key> {
  private readonly deadline: CallDeadline;
  private readonly idempotentUpdate: IdempotentUpdate<Read, Write, Key> | undefined;
  private readonly turn: KeyTurn;

  constructor(
    private readonly deps: UpdateDeps<Read, Write, Key>,
    private readonly key: Key,
    private readonly change: ChangeFunction<Read, Write>,
    private readonly options: UpdateOptions<Read>,
  ) {
    const { timeout, signal, requestId } = options;
    this.deadline = CallDeadline.withSignal(deps.clock, millisecondsOf(timeout ?? deps.timeoutMs), signal);
    this.idempotentUpdate = requestId === undefined ? undefined : deps.createIdempotentUpdate(requestId, this.deadline);
    const hasDefaultTimeout = timeout === undefined && deps.hasDefaultTimeout;
    this.turn = new KeyTurn({
      client: deps.client,
      clock: deps.clock,
      random: systemRandom,
      deadline: this.deadline,
      hasDefaultTimeout,
    });
  }

  async run(): Promise<Changed<Write, Key>> {
    const { turn } = this;
    try {
      const admitted = turn.take([{ ...this.deps.target, field: this.options.field, mode: 'write' }]);
      if (admitted !== undefined) await this.withUpdateErrors(admitted);
      const result = await this.retryConflicts();
      turn.end('written');
      return result;
    } catch (error) {
      turn.endWithError(error);
      throw error;
    }
  }

  private async retryConflicts(): Promise<Changed<Write, Key>> {
    const { idempotentUpdate } = this;
    for (;;) {
      const lookup = await this.withUpdateErrors(
        withLifetimeInquiry(() => this.lookUpLatest(), this.deps.client, this.deps.target, this.deadline),
      );
      if (idempotentUpdate !== undefined && lookup.context !== undefined) throw leaderlessRequestIdError();
      // Concurrent updates in a leaderless bucket never conflict, so turns would save no attempt.
      if (lookup.context !== undefined) this.turn.admitAllWaiters();
      // Only a conflict of the write is retried, not one that `change` throws.
      let isWriting = false;
      try {
        const value = await this.changedValue(lookup);
        isWriting = true;
        return await this.withUpdateErrors(this.write(value, lookup));
      } catch (error) {
        // The attempt may have failed only because an earlier call with this id has already changed the key.
        const mayBeRepeated = !isWriting || isRingraftError(error, 'CONFLICT') || mayBeRefusedBeforeShard(error);
        const earlierResult =
          mayBeRepeated && idempotentUpdate !== undefined
            ? await this.withUpdateErrors(idempotentUpdate.earlierResult())
            : undefined;
        if (earlierResult !== undefined) return earlierResult;
        if (!isWriting || !isRingraftError(error, 'CONFLICT') || error.happened !== 'no') throw error;
        // In a leaderless bucket, a conflict means too many siblings, or a value that has gone.
        const giveUp = () => Promise.reject(lookup.context === undefined ? contentionError(error) : error);
        await this.withUpdateErrors(this.turn.backOff() ?? giveUp());
      }
    }
  }

  /**
   * Repeats a possibly stale read as linearizable. A leaderless bucket has no such level, and only the causal context in
   * its response identifies it.
   */
  private async lookUpLatest(): Promise<LookUpResult> {
    const { field, strict } = this.options;
    const readOptions = () => ({
      ...this.deadline.nextStep(),
      ...(field !== undefined && { field }),
      strict,
      available: false,
    });
    const lookup = await this.deps.lookUp(readOptions());
    return lookup.context === undefined && lookup.maybeStale
      ? this.deps.lookUp({ ...readOptions(), consistency: 'linearizable' })
      : lookup;
  }

  private changedValue({ item }: LookUpResult): Write | Promise<Write> {
    const { deps } = this;
    const change = this.change;
    const entry = item === undefined ? undefined : deps.decode(item);
    const value = entry === undefined ? requireInitial(this.key, this.options.initial) : entry.value;
    if (entry?.siblings !== undefined && change.length < 2) throw siblingsError(entry.siblings.length);
    const result = change(value, entry?.siblings ?? [value]);
    if (!isThenable(result)) return result;
    return this.turn.endIfSlow(this.deadline.waitFor(result, 'before its function returned'), maxFunctionMs);
  }

  private async write(value: Write, { item, context }: LookUpResult): Promise<Changed<Write, Key>> {
    const { initial: _initial, requestId: _requestId, ...otherOptions } = this.options;
    const condition = item === undefined ? { ifAbsent: true } : { ifRevision: item.revision };
    const pendingLifetime = item === undefined ? newKeyLifetime : this.lifetimeOptionsFor(item);
    const lifetime = isThenable(pendingLifetime)
      ? await this.deadline.waitFor(pendingLifetime, 'before its write')
      : pendingLifetime;
    const options = {
      ...otherOptions,
      ...putOptionsOf(lifetime),
      ...(context === undefined ? condition : { context }),
    };
    if (this.idempotentUpdate !== undefined) return this.idempotentUpdate.write(value, item?.value, options);
    const result = await this.deps.put(value, item?.value, { ...options, ...this.deadline.nextStep() });
    return { key: this.key, value, ...result };
  }

  private lifetimeOptionsFor({ expiresAtMs }: GetResult): LifetimeOptions | Promise<LifetimeOptions> {
    const { client, target } = this.deps;
    const hasTtlOption = this.options.ttl !== undefined || this.options.keepTtl === true;
    const read = { bucket: target.bucket, key: target.key, expiresAtMs, hasTtlOption };
    return this.idempotentUpdate === undefined
      ? lifetimeOptions(client, read, this.deadline)
      : lifetimeOptionsInTransaction(client, read, this.deadline);
  }

  /** For the update's own steps. What `change` throws is passed on as it is. */
  private withUpdateErrors<T>(step: Promise<T>): Promise<T> {
    return step
      .catch(this.deadline.rethrowWithCallTimeout)
      .catch((error: unknown) => Promise.reject(this.idempotentUpdate?.errorOf(error) ?? error));
  }
}

const newKeyLifetime: LifetimeOptions = {};

function putOptionsOf({ ttlMs, lease, leaseRevision, ...flags }: LifetimeOptions): PutOptions<never> {
  // The option takes a name of bytes too, although a lease of the SDK never has one.
  const leaseOption = lease !== undefined && { lease: { name: lease as string, revision: leaseRevision ?? 0 } };
  return { ...flags, ...leaseOption, ...(ttlMs !== undefined && { ttl: ttlMs }) };
}

const siblingsError = (count: number): ConflictError =>
  new ConflictError(
    `the key has ${count} siblings, and the function of update takes only one value; nothing was changed. Merge them, as in update(key, (value, siblings) => ...), whose parameters must have no default values`,
    0,
  );

const contentionError = (lastConflict: RingraftError): RingraftError =>
  copyOfError(lastConflict, {
    message: 'other writes kept changing the key until the timeout; nothing was changed. Retry, or raise the timeout',
    fields: { ...lastConflict.fields, isContention: true },
  });

const leaderlessRequestIdError = (): RingraftError =>
  new RingraftError('BAD_REQUEST', 'requestId is not supported in a leaderless bucket', {
    fields: { option: 'requestId' },
  });

function requireInitial<Read>(key: unknown, initial: Read | undefined): Read {
  if (initial !== undefined) return initial;
  throw new RingraftError('NOT_FOUND', `no such key: ${String(key)}; set the option \`initial\` to create it`);
}
