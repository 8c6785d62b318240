/**
 * Goal: a client that follows docs/client-authors.md applies every write exactly once, through a rolling upgrade from the
 * last release, with a session or with request ids.
 * Method: the client increments new keys in every form of request while the nodes are replaced and the level rises. It
 * discards responses, and so resends each write, some of them in every later stage. Every key must end at 1.
 */
import { connect } from 'nats';
import t from '#tap';
import { newestFeatureLevel, resendableCodes } from '../../src/base/index.js';
import { maxResendSpanMs } from '../../src/protocol/calls/index.js';
import { allShardsLed, TestCluster } from '../support/cluster.js';
import { until } from '../support/until.js';
import { attempt, ContractClient, contract, writeForms } from './contract-client.js';
import { untilLevel } from './feature-level.js';
import { lastRelease, releasedBuild } from './releases.js';

t.test("the page has the error codes and the limit of the product's own clients", async (t) => {
  t.strictSame(contract.resendCodes.toSorted(), resendableCodes.toSorted());
  t.equal(contract.maxResendSpanMs, maxResendSpanMs);
});

t.test(`every write applies once through an upgrade from release ${lastRelease.version}`, async (t) => {
  const { kvd } = await releasedBuild(lastRelease);
  const settings = { management: { receivers: 'all' } };
  const cluster = await TestCluster.start({ kvd, shards: 2, settings, inProcess: true });
  t.teardown(() => cluster.stop());
  const observer = await cluster.client();
  await untilLevel(cluster, observer, lastRelease.level);
  const nats = await connect({ servers: cluster.nats.url });
  t.teardown(() => nats.close());
  const numberAt = async (key: string) => Number((await observer.get('default', key))?.value ?? 0);
  const clients = { session: new ContractClient(nats, true), id: new ContractClient(nats, false) };
  const forms = Object.entries(clients).flatMap(([protection, client]) =>
    Object.entries(writeForms).map(([name, form]) => ({ name: `${name}.${protection}`, form, client })),
  );
  const writes: ReturnType<ContractClient['write']>[] = [];
  /** The number of nodes whose replacement has begun, and one more once the level has risen. */
  let stage = 0;
  const isOver = (): boolean => stage > cluster.nodeIds.length || nats.isClosed();
  const untilNextStage = (currentStage = stage) =>
    until('the next stage begins', () => stage > currentStage || isOver());

  /** In each form, a write whose responses are all lost until the upgrade is over. */
  async function startLongWrites(): Promise<void> {
    for (const { name, form, client } of forms) {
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
      const roundWrites = forms.map(({ name, form, client }) =>
        client.write(form, `${name}.${round}`, (count) => count < 3),
      );
      writes.push(...roundWrites);
      await Promise.all(roundWrites);
      // The pause keeps the sequences within the page's limit above the lowest, however long a stage takes.
      if (round % 100 === 99) await untilNextStage();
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
    }
    await untilLevel(cluster, observer, newestFeatureLevel);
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
  const unprotected = writeForms.raw('unprotected', { session: `${'s'.repeat(22)} 1 0` });
  await until('a write with sequence 0 has applied twice', async () => {
    await attempt(nats, unprotected);
    return (await numberAt('unprotected')) >= 2;
  });
});
