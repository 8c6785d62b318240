/** Goal: a node answers JetStream's default subjects only while nothing else does. */
import test from '#ava';
import { emptyBytes } from '../../../../src/base/index.js';
import { DefaultSubjects } from '../../../../src/gateway/jetstream-api/default-subjects.js';
import { WriteSubjects } from '../../../../src/gateway/jetstream-api/receiver/write-subjects.js';
import { alwaysSubscribedReception } from '../../../../src/gateway/reception/index.js';
import { silentLogger } from '../../../support/silent-logger.js';

type Handler = (message: object) => void;

function start(keepsStreams = false) {
  const handlers = new Map<string, Handler>();
  const published: { subject: string; headers?: object }[] = [];
  const handled: string[] = [];
  let probeReplyTo = '';
  let due = () => {};
  const bus = {
    keepsStreams,
    newInbox: () => 'inbox',
    publish(_: string, subject: string, __: Buffer, { headers, replyTo }: { headers: object; replyTo?: string }) {
      probeReplyTo = replyTo ?? probeReplyTo;
      published.push({ subject, headers });
    },
    subscribe(_: string, subject: string, handler: Handler) {
      handlers.set(subject, handler);
      return { unsubscribe: () => handlers.delete(subject) };
    },
  };
  const clock = {
    after(_: number, run: () => void) {
      due = run;
      return {
        cancel() {
          due = () => {};
        },
      };
    },
  };
  const handle = ({ subject }: { subject: string }) => handled.push(subject);
  const writeSubjects = new WriteSubjects();
  const reception = alwaysSubscribedReception(bus as never);
  const deps = { bus, clock, logger: silentLogger, cluster: 'own', handle, canReplyTo: () => true };
  const subjects = new DefaultSubjects({ ...deps, reception, writeSubjects } as never);
  writeSubjects.subscribeAll((subject, queue) =>
    reception.subscribe('every-node', subject, queue, (message) => subjects.receive(message)),
  );
  const send = (subject: string, message: object) => handlers.get(subject)?.(message);
  return {
    bus,
    published,
    handled,
    writeSubjects,
    send,
    respond: (response: object) => send('inbox.*', { subject: probeReplyTo, payload: emptyBytes, ...response }),
    tick: () => due(),
    isServing: () => handlers.has('$KV.>') && handlers.has('$JS.API.>'),
  };
}

const from = (cluster: string) => ({ headers: { 'Ringraft-Probe': cluster } });

test('it serves if nothing or its own cluster responds to the probe, and responds to probes itself', (t) => {
  for (const response of [{ noResponders: true }, from('own'), undefined]) {
    const { send, respond, tick, isServing, published, handled } = start();
    t.false(isServing());
    if (response === undefined) tick();
    else respond(response);
    t.true(isServing());
    send('$JS.API.>', { subject: '$JS.API.INFO', replyTo: 'other', ...from('?') });
    send('$JS.API.>', { subject: '$JS.API.INFO', replyTo: 'program' });
    t.deepEqual([published.at(-1), handled], [{ subject: 'other', ...from('own') }, ['$JS.API.INFO']]);
  }
});

test('the write subjects are complete once the first probe has ended, whatever its result', (t) => {
  for (const response of [{ noResponders: true }, from('own'), from('other'), {}, undefined]) {
    const { respond, tick, writeSubjects } = start();
    t.false(writeSubjects.isComplete);
    if (response === undefined) tick();
    else respond(response);
    t.true(writeSubjects.isComplete);
  }
  t.true(start(true).writeSubjects.isComplete);
});

test('it stops for JetStream or another cluster, and does not take over when that is silent', (t) => {
  for (const response of [{}, from('other')]) {
    const { respond, tick, isServing } = start();
    respond(from('own'));
    t.true(isServing());
    respond(response);
    for (let ticks = 0; ticks < 4; ticks++) {
      respond({ noResponders: true });
      tick();
      t.false(isServing());
    }
  }
});

test('it never serves on a server with JetStream, even one that has just got it', (t) => {
  const beside = start(true);
  beside.tick();
  t.false(beside.isServing());
  const { bus, send, tick, isServing, handled } = start();
  tick();
  t.true(isServing());
  bus.keepsStreams = true;
  send('$KV.>', { subject: '$KV.a.b' });
  t.deepEqual([isServing(), handled], [false, []]);
});
