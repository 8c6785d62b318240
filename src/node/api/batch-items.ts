/** The operations of every kind of batch: how they are parsed, and how those on one key are run in order. */
import { isRingraftError, mapKey, RingraftError } from '../../base/index.js';
import { type BatchOperation, type BatchResult, type CallOrder, callOrder } from '../../client/core/index.js';
import { inOrder } from '../../client/routing/index.js';
import { type OperationName, operationNames } from '../../protocol/operations/index.js';
import type { BusMessage } from '../../protocol/transport/index.js';
import { maxPublicBatch, orderHeader, parseOrder } from '../../protocol/wire/index.js';
import type { Serving } from './endpoint.js';
import { badRequest, type Fields, quoted } from './fields.js';
import { type KeyOperation, keyOperations } from './operations.js';
import { timeoutOf } from './options.js';

export type Item = { readonly operation: KeyOperation; readonly asked: BatchOperation };
/** An invalid operation is an error in its position. */
export type Items = readonly (Item | RingraftError)[];

export const isItem = (item: Item | RingraftError): item is Item => !(item instanceof RingraftError);

/** Parsing gives each operation options of its own, which may therefore be changed. */
export const optionsOf = ({ asked }: Item): { timeoutMs?: number; [callOrder]?: CallOrder } => asked.options as object;

function parseItem(open: () => Fields, timeoutMs: number | undefined): Item | RingraftError {
  try {
    const fields = open();
    const name = fields.string('op');
    if (name === undefined) throw badRequest(`${fields.nameOf('op')} is missing`);
    const operation = keyOperations.get(name as OperationName);
    if (operation === undefined)
      throw badRequest(`unknown op ${quoted(name)}; it must be one of ${operationNames.join(', ')}`);
    const item = { operation, asked: operation.parse(fields) };
    fields.finish();
    if (timeoutMs !== undefined) optionsOf(item).timeoutMs ??= timeoutMs;
    return item;
  } catch (error) {
    if (!isRingraftError(error)) throw error;
    return error;
  }
}

/** Gives the operations of a request the order that its header states. Throws BAD_REQUEST. */
export function applyOrder(items: Items, headers: BusMessage['headers']): void {
  const text = headers?.[orderHeader];
  if (text === undefined) return;
  parseOrder(text, items.length).forEach((order, at) => {
    const item = items[at] as Item | RingraftError;
    // A fence refuses writes, so the right to read must not suffice for one.
    if (isItem(item)) optionsOf(item)[callOrder] = item.operation.isRead ? { ...order, needsFence: false } : order;
  });
}

/** Throws if the batch as a whole is invalid. */
export function parseItems(fields: Fields, headers: BusMessage['headers']): Items {
  const timeoutMs = timeoutOf(fields);
  const opens = fields.list('ops');
  fields.finish();
  if (opens === undefined) throw badRequest(`${fields.nameOf('ops')} is missing`);
  if (opens.length > maxPublicBatch) {
    throw new RingraftError('TOO_LARGE', `a batch can have at most ${maxPublicBatch} operations, not ${opens.length}`);
  }
  const items = opens.map((open) => parseItem(open, timeoutMs));
  applyOrder(items, headers);
  return items;
}

/** The operations of a batch on one key, of which at least one writes. */
export class KeyChain {
  private needsFence = false;
  private writer: number | undefined;

  constructor(
    private readonly items: Items,
    readonly positions: readonly number[],
  ) {}

  /** Runs some of the operations. The earlier ones must have ended. */
  run({ client, newWriter }: Serving, bucket: string, positions = this.positions): Promise<BatchResult>[] {
    const start = (at: number): Promise<BatchResult> => {
      const item = this.items[at] as Item;
      const options = optionsOf(item);
      if (options[callOrder] === undefined) {
        this.writer ??= newWriter();
        options[callOrder] = { writer: this.writer, sequence: at + 1, needsFence: false };
      }
      if (this.needsFence && !item.operation.isRead) options[callOrder] = { ...options[callOrder], needsFence: true };
      return client.run(bucket, item.asked).catch(this.onError);
    };
    return inOrder(client, () => positions.map(start));
  }

  private readonly onError = (error: unknown): never => {
    this.needsFence ||= isRingraftError(error) && error.happened === 'unknown';
    throw error;
  };
}

/** The chain of each position that is part of one. */
export function chainsOf(items: Items): ReadonlyMap<number, KeyChain> {
  const chains = new Map<number, KeyChain>();
  const isWrite = (item: Items[number] | undefined): boolean => !!item && isItem(item) && !item.operation.isRead;
  if (!items.some(isWrite)) return chains;
  const byKey = new Map<string, number[]>();
  items.forEach((item, at) => {
    if (!isItem(item)) return;
    const key = mapKey(item.asked.key as Buffer);
    if (byKey.get(key)?.push(at) === undefined) byKey.set(key, [at]);
  });
  for (const positions of byKey.values()) {
    if (positions.length === 1 || !positions.some((at) => isWrite(items[at]))) continue;
    const chain = new KeyChain(items, positions);
    for (const at of positions) chains.set(at, chain);
  }
  return chains;
}
