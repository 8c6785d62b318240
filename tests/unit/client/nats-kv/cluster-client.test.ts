/** Goal: `ringraft/kv` takes a bucket for missing only if the manager has said so. Method: scripted responses. */
import test from '#ava';
import { isStoreError } from '../../../../src/client/nats-kv/errors.js';
import { Kvm, type NatsConnection } from '../../../../src/client/nats-kv/index.js';
import { errorHeaders, leaderlessHeaders, managerSubject, mapSubject } from '../../../../src/protocol/wire/index.js';

/** `responses` has the body for each subject, or the error of the request. Other subjects get an empty object. */
function scripted(responses: Readonly<Record<string, object>>) {
  const subjects: string[] = [];
  const connection: NatsConnection = {
    async request(subject) {
      subjects.push(subject);
      const response = responses[subject] ?? {};
      if (response instanceof Error) throw response;
      const headers = { get: () => '', set: () => {}, delete: () => {}, keys: () => [] };
      return { data: Buffer.from(JSON.stringify(response)), headers };
    },
  };
  return { subjects, kvm: new Kvm(connection, { cluster: 'c' }) };
}

test("a bucket that only a node's copy of the map lacks is not reported as missing", async (t) => {
  const map = { map: { buckets: [], replication: 3 } };
  const denial = Object.assign(new Error('denied'), { code: 'PERMISSIONS_VIOLATION' });
  const rows = [
    [map, 'NOT_FOUND'],
    [{ error: { code: 'NOT_LEADER' } }, 'NO_LEADER'],
    // This login can never ask the manager.
    [denial, 'NOT_FOUND'],
  ] as const;
  for (const [managerResponse, code] of rows) {
    const { kvm } = scripted({
      'kv.watch.b.>': denial,
      [managerSubject('c')]: managerResponse,
      [mapSubject('c')]: map,
    });
    const error = await (await kvm.open('b')).status().catch((thrown: unknown) => thrown);
    t.true(isStoreError(error, code), String(error));
  }
});

test('a bucket whose key was just read is created only if the manager has confirmed that it is missing', async (t) => {
  const rows = [
    [{ replication: 3 }, false],
    [{ replication: 3, isMissing: true }, true],
  ] as const;
  for (const [description, isCreated] of rows) {
    const { kvm, subjects } = scripted({ 'kv.watch.b.>': { description } });
    await kvm.create('b');
    t.is(subjects.includes(managerSubject('c')), isCreated);
  }
});

test('a write to a bucket that a leaderless one has replaced is refused, and not sent without its session', async (t) => {
  const subjects: string[] = [];
  const refusal = { error: { code: 'BAD_REQUEST', option: 'session', happened: 'no' } };
  const connection: NatsConnection = {
    async request(subject) {
      const isReplaced = subjects.push(subject) > 1;
      const isPut = subject.startsWith('kv.put.');
      const values = new Map<string, string>(
        isReplaced ? [[isPut ? errorHeaders.errorCode : leaderlessHeaders.context, '400']] : [],
      );
      const headers = {
        get: (name: string) => values.get(name) ?? '',
        set: () => {},
        delete: () => {},
        keys: () => [...values.keys()],
      };
      return { data: Buffer.from(JSON.stringify(isPut ? refusal : {})), headers };
    },
  };
  const kv = await new Kvm(connection, { cluster: 'c' }).open('b');
  await t.throwsAsync(kv.put('k', 'v'), { message: /bucket b, which is leaderless/ });
  t.deepEqual(subjects, ['kv.exists.b.k', 'kv.put.b.k', 'kv.exists.b.k']);
});
