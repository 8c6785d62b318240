/**
 * One of three bare programs: the floor of whatever keeps three replicas over NATS, in Node. It passes each message of a client on to the
 * other two, and answers once it and one of them have it on the disk. It has no consensus, no checksums, and nothing to read from. Only the
 * keys of batches go into RocksDB as well, once each and without anybody waiting.
 */
import { constants, openSync, writeFileSync, writev } from 'node:fs';
import { join } from 'node:path';
import { emptyBytes } from '../../../base/index.js';
import { type BusMessage, connectNats } from '../../../protocol/transport/index.js';
import { type EngineBatch, openEngine } from '../../../storage/engine/index.js';
import { memberCount, pairsIn, subjectOf } from './messages.js';

/** It is written round and round, as the segments of a log are. */
const logBytes = 128 * 1024 * 1024;
/** Of one write. Linux takes 1,024 pieces. */
const maxMessagesOfWrite = 64;

const [url = '', directory = '', numberText = ''] = process.argv.slice(2);
const self = Number(numberText);
const others = [1, 2].map((step) => (self + step) % memberCount);
const logPath = join(directory, `log-${self}`);
writeFileSync(logPath, Buffer.alloc(logBytes), { flush: true });
const log = openSync(logPath, constants.O_RDWR | constants.O_DSYNC);
const engine = openEngine('rocksdb', join(directory, `state-${self}`));
await engine.open();
const bus = await connectNats({ servers: [url], name: 'bare' }, ['client']);

const unwritten: { readonly payload: Buffer; readonly done: () => void }[] = [];
let isWriting = false;
let position = 0;

function write(payload: Buffer, done: () => void): void {
  unwritten.push({ payload, done });
  if (isWriting) return;
  isWriting = true;
  setImmediate(writeNext);
}

function writeNext(): void {
  const some = unwritten.splice(0, maxMessagesOfWrite);
  isWriting = some.length > 0;
  if (!isWriting) return;
  const pieces = some.map(({ payload }) => payload);
  const bytes = pieces.reduce((sum, { length }) => sum + length, 0);
  if (position + bytes > logBytes) position = 0;
  writev(log, pieces, position, (error, written) => {
    if (error !== null || written !== bytes) throw error ?? new Error('the disk is full');
    position += bytes;
    for (const { done } of some) done();
    writeNext();
  });
}

let gathered: EngineBatch | undefined;
let isStoring = false;

function store({ subject, payload }: BusMessage): void {
  if (!subject.endsWith('.batch')) return;
  gathered ??= engine.batch();
  for (const [key, value] of pairsIn(payload)) gathered.put(key, value);
  if (!isStoring) storeNext();
}

function storeNext(error?: Error): void {
  if (error !== undefined) throw error;
  const batch = gathered;
  gathered = undefined;
  isStoring = batch !== undefined;
  batch?.write(false, storeNext);
}

/** By their numbers, what waits for the first of the others. */
const unconfirmed = new Map<string, () => void>();
const inbox = bus.newInbox();
let lastNumber = 0;

bus.subscribe('client', `${inbox}.*`, ({ subject }) => {
  unconfirmed.get(subject)?.();
  unconfirmed.delete(subject);
});
bus.subscribe('client', subjectOf('follow', self, '*'), (message) => {
  write(message.payload, () => bus.publish('client', message.replyTo ?? '', emptyBytes));
  store(message);
});
bus.subscribe('client', subjectOf('lead', self, '*'), (message) => {
  let left = 2;
  const count = (): void => {
    if (--left === 0) bus.publish('client', message.replyTo ?? '', emptyBytes);
  };
  const replyTo = `${inbox}.${++lastNumber}`;
  unconfirmed.set(replyTo, count);
  const kind = message.subject.endsWith('.batch') ? 'batch' : 'value';
  for (const other of others) bus.publish('client', subjectOf('follow', other, kind), message.payload, { replyTo });
  write(message.payload, count);
  store(message);
});
bus.subscribe('client', subjectOf('ready', self, '*'), ({ replyTo }) =>
  bus.publish('client', replyTo ?? '', emptyBytes),
);
