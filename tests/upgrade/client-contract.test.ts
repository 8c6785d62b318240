/**
 * Goal: a client that follows docs/client-authors.md applies every write exactly once, through a rolling upgrade from the
 * last release without sessions.
 * Method: the client increments new keys in every form of request while the nodes are replaced and the level rises. It
 * discards responses, and so resends each write, some of them in every later stage. Every key must end at 1.
 */
import { connect } from 'nats';
import t from '#tap';
import { newestFeatureLevel, resendableCodes, supports } from '../../src/base/index.js';
import { maxResendSpanMs } from '../../src/client/core/index.js';
import { allShardsLed, TestCluster } from '../support/cluster.js';
import { until } from '../support/until.js';
import {
  attempt,
  ContractClient,
  contract,
  isSessionRefusal,
  type PlainRequest,
  writeForms,
} from './contract-client.js';
import { untilLevel } from './feature-level.js';
import { type Release, releasedBuild, releases } from './releases.js';

const release = releases.findLast(({ level }) => !supports(level, 'applicationSessions')) as Release;
const sessionOf = (sequence: number): string => `${'s'.repeat(22)} 1 ${sequence}`;

t.test("the page has the error codes and the limit of the product's own clients", async (t) => {
  t.strictSame(contract.resendCodes.toSorted(), resendableCodes.toSorted());
  t.equal(contract.maxResendSpanMs, maxResendSpanMs);
});

t.test(`every write applies once through an upgrade from release ${release.version}`, async (t) => {
  const { kvd } = await releasedBuild(release);
  const settings = { management: { receivers: 'all' } };
  const cluster = await TestCluster.start({ kvd, shards: 2, settings, inProcess: true });
  t.teardown(() => cluster.stop());
  const observer = await cluster.client();
  await untilLevel(cluster, observer, release.level);
  const nats = await connect({ servers: cluster.nats.url });
  t.teardown(() => nats.close());
  const numberAt = async (key: string) => Number((await observer.get('default', key))?.value ?? 0);
  const client = new ContractClient(nats);
  const forms = Object.entries(writeForms);
  const writes: ReturnType<ContractClient['write']>[] = [];
  /** The number of nodes whose replacement has begun, and one more once the client uses its session. */
  let stage = 0;
  const isOver = (): boolean => stage > cluster.nodeIds.length || nats.isClosed();
  const untilNextStage = (currentStage = stage) =>
    until('the next stage begins', () => stage > currentStage || isOver());

  /** In each form, a write whose responses are all lost until the upgrade is over. */
  async function startLongWrites(): Promise<void> {
    for (const [name, form] of forms) {
      const key = `long.${name}.${stage}`;
      const isLost = async (): Promise<boolean> => {
        if (isOver()) return false;
        await untilNextStage();
        return true;
      };
      writes.push(client.write(form, key, isLost));
      await until(`${key} is written`, async () => (await numberAt(key)) > 0);
    }
  }

  async function writeUntilUpgraded(): Promise<void> {
    for (let round = 0, isLastRound = false; !isLastRound; round++) {
      isLastRound = isOver();
      const roundWrites = forms.map(([name, form]) => client.write(form, `${name}.${round}`, (count) => count < 3));
      writes.push(...roundWrites);
      await Promise.all(roundWrites);
      // The pause keeps the sequences within the page's limit above the lowest, however long a stage takes.
      if (round % 100 === 99) await untilNextStage();
    }
  }

  let keyCount = 0;
  /** Sends a new write twice, and returns whether both attempts were applied. */
  async function appliesTwice(requestFor: (key: string, sequence: number) => PlainRequest): Promise<boolean> {
    const key = `unprotected.${++keyCount}`;
    for (let count = 0; count < 2; count++) await attempt(nats, requestFor(key, keyCount));
    return (await numberAt(key)) === 2;
  }

  async function checkMixedCluster(): Promise<void> {
    for (const [name, form] of forms) {
      const codes = new Set<string>();
      await until(`both kinds of node have refused a session in the form ${name}`, async () => {
        const error = (await attempt(nats, form('refused', { session: sessionOf(1) })))?.error;
        if (isSessionRefusal(error)) codes.add(error.code);
        return codes.size === 2;
      });
      t.strictSame([...codes].sort(), contract.refusalCodes.toSorted(), name);
    }
    t.equal(await numberAt('refused'), 0, 'a refused write changes nothing');
    for (const header of ['Kv-Session', 'Kv-Request-Id']) {
      await until(`a client that sends ${header} beside a body has written twice`, () =>
        appliesTwice((key, sequence) => ({
          subject: 'kv.incr.default',
          body: { key },
          headers: { [header]: sessionOf(sequence) },
        })),
      );
    }
  }

  async function upgrade(): Promise<void> {
    cluster.kvd = undefined;
    for (const id of cluster.nodeIds) {
      await startLongWrites();
      stage++;
      await cluster.signal(id, 'SIGTERM');
      cluster.startNode(id);
      await cluster.untilLed((response) => allShardsLed(response) && cluster.logOf(id).includes('"serving"'));
      if (stage === 1) await checkMixedCluster();
    }
    await untilLevel(cluster, observer, newestFeatureLevel);
    await until('the client uses its session', async () => {
      writes.push(client.write(writeForms.raw, `probe.${writes.length}`, (count) => count < 3));
      return (await writes.at(-1))?.usesSession;
    });
    stage++;
  }

  await Promise.all([upgrade(), writeUntilUpgraded()]);
  const results = await Promise.all(writes);
  const numbers = await Promise.all(results.map(({ key }) => numberAt(key)));
  t.strictSame(
    results.filter(({ responses }, at) => numbers[at] !== 1 || new Set(responses).size > 1),
    [],
    `each of ${results.length} writes has applied once, and its resends got the first response`,
  );
  t.equal(new Set(results.map(({ usesSession }) => usesSession)).size, 2, 'with request ids and with the session');
  await until('a write with sequence 0 has applied twice', () =>
    appliesTwice((key) => writeForms.raw(key, { session: sessionOf(0) })),
  );
});
