/** Applies `failFast` to scans, counts and index queries, which do not pass through the client's scheduler. */
import {
  abortableScanOptions,
  abortSignalOf,
  addAbortListener,
  removeAbortListener,
} from '../../protocol/calls/index.js';
import type { FailFast, KeyClient } from '../core/index.js';

export type RangeReader = Pick<KeyClient, 'scan' | 'count' | 'find' | 'findCount' | 'findRank'>;

/** One range read. It gets a signal of its own, which the caller's signal and a disconnect both abort. */
class RangeRead<Options extends object> {
  readonly options: Options;
  private readonly controller = new AbortController();
  private readonly callerSignal: AbortSignal | undefined;

  constructor(
    private readonly failFast: FailFast,
    options: Options,
  ) {
    this.callerSignal = abortSignalOf(options);
    this.options = { ...options, ...abortableScanOptions(this.controller.signal) };
  }

  readonly abort = (): void => this.controller.abort();

  step<T>(request: () => Promise<T>): Promise<T> {
    addAbortListener(this.callerSignal, this.abort);
    return this.failFast.read(request, this.abort).finally(() => removeAbortListener(this.callerSignal, this.abort));
  }
}

export function failFastRanges(client: RangeReader, failFast: FailFast): RangeReader {
  function count<Options extends object, T>(options: Options, request: (options: Options) => Promise<T>): Promise<T> {
    const read = new RangeRead(failFast, options);
    return read.step(() => request(read.options));
  }

  function list<Options extends object, Item>(
    options: Options,
    open: (options: Options) => AsyncIterable<Item>,
  ): AsyncIterable<Item> {
    const read = new RangeRead(failFast, options);
    const items = open(read.options)[Symbol.asyncIterator]();
    return {
      [Symbol.asyncIterator]: () => ({
        next: () => read.step(() => items.next()),
        async return() {
          read.abort();
          return (await items.return?.()) ?? { done: true, value: undefined };
        },
      }),
    };
  }

  return {
    scan: (bucket, options = {}) => list(options, (own) => client.scan(bucket, own)),
    find: (bucket, where, options = {}) => list(options, (own) => client.find(bucket, where, own)),
    count: (bucket, options = {}) => count(options, (own) => client.count(bucket, own)),
    findCount: (bucket, where, options = {}) => count(options, (own) => client.findCount(bucket, where, own)),
    findRank: (bucket, where, key, options = {}) => count(options, (own) => client.findRank(bucket, where, key, own)),
  };
}
