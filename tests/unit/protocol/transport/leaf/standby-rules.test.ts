/** Goal: a standby chooses its server, judges permissions and parses leaf messages correctly. */
import test from '#ava';
import {
  fitnessOf,
  fitnessWithOldServers,
  permitsSubject,
  serverKey,
  standbyFitness,
} from '../../../../../src/protocol/transport/leaf/standby-rules.js';
import { NatsReader } from '../../../../../src/protocol/transport/wire-client/nats-reader.js';

const server = (id: string, version: string, cluster = 'east') => ({ max_payload: 1, server_id: id, version, cluster });

test("a standby prefers another server of the receiver's cluster, if both are of 2.10.23 or newer", (t) => {
  const cases = [
    [server('B', '2.10.23'), server('A', '2.11.0-dev'), 'best'],
    [server('B', '3.0.0', 'a@b'), server('A', '2.15.1', 'a@b'), 'best'],
    [server('A', '2.10.23'), server('A', '2.10.23'), 'usable'],
    [server('A', '2.9.25'), server('A', '2.9.25'), 'best'],
    [server('B', '2.10.22'), server('A', '2.11.0'), 'none'],
    [server('B', '2.11.0'), server('A', '2.9.25'), 'none'],
    [server('B', '2.11.0', 'west'), server('A', '2.11.0'), 'none'],
    [server('B', '2.11.0', ''), server('A', '2.11.0', ''), 'none'],
  ] as const;
  for (const [own, receiver, expected] of cases) {
    t.is(fitnessOf(own, serverKey(receiver) as string), standbyFitness[expected], JSON.stringify([own, receiver]));
  }
});

test('beside an older server, no newer one can have a standby', (t) => {
  for (const id of ['A', 'B']) t.is(fitnessWithOldServers(true, server(id, '2.11.0'), 'A@east'), standbyFitness.none);
  t.is(fitnessWithOldServers(true, server('A', '2.9.10'), 'A'), standbyFitness.best);
});

test('a subject is permitted only as a whole', (t) => {
  const permission = { allow: ['a.>', 'b.*', 'c.> queue'], deny: ['a.secret.*'] };
  const subjects = ['a', 'a.>', 'a.open.>', 'a.*.x', 'a.secret', 'b.*', 'b.>', 'b.x.y', 'c.x'];
  t.deepEqual(
    subjects.filter((subject) => permitsSubject(subject, permission)),
    ['a.open.>', 'a.secret', 'b.*'],
  );
});

test('leaf messages are parsed wherever the stream is split', (t) => {
  const stream = Buffer.from(
    'LMSG a + | q r 2\r\nhi\r\nLS+ b\r\nLS+ b q 1\r\nLS- b q\r\nLS- é\r\nHMSG a\u00a0b | q 18 19\r\nNATS/1.0\r\nK: v\r\n\r\n!\r\nLMSG c + 0\r\n\r\nLMSG d | q -1\r\n',
  );
  for (let at = 0; at < stream.length; at++) {
    const seen: unknown[] = [];
    const reader = new NatsReader(
      {
        onMessage: () => t.fail(),
        onLeafMessage: (queues, { subject, replyTo, headers, payload }) =>
          seen.push([subject, replyTo, queues, headers?.K, payload.toString()]),
        onInterest: (bytes, start, end, hasSubscriber) =>
          seen.push([bytes.toString('utf8', start, end), hasSubscriber]),
        onOperation: (name) => seen.push(name),
        onMalformed: () => seen.push('malformed'),
      },
      true,
    );
    reader.push(stream.subarray(0, at));
    reader.push(stream.subarray(at));
    t.deepEqual(seen, [
      ['a', '|', ['q', 'r'], undefined, 'hi'],
      ['b', true],
      ['é', false],
      ['a\u00a0b', undefined, ['q'], 'v', '!'],
      ['c', '+', [], undefined, ''],
      'malformed',
    ]);
  }
});
