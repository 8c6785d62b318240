import { requestHeaders } from '../../../src/protocol/wire/index.js';
import { Violation } from '../checkers/raft-checks.js';
import { SimEndpoint } from '../world/network.js';
import { SimProcess } from '../world/sim-process.js';
import { openGate } from './client-process.js';
import { putIntent } from './intents.js';
import { type CallsStage, maxRecoveryMs } from './stage.js';
import { numberedKeys } from './store-program.js';

const limits = { timeout: 20_000 };

/** Calls without request ids on several keys, enough of them to share messages. */
function sendBursts({ context, run, sdk }: CallsStage): Promise<unknown> {
  const { world, ledger } = context;
  const bucket = world.pick(context.buckets);
  const keys = numberedKeys(`web.session.${ledger.nextSerial()}.`, world.pick([1, 6]));
  const hasLargeValues = world.chance(0.15);
  const calls = keys.flatMap((key) =>
    Array.from({ length: world.between(1, 8) }, () => {
      const target = { bucket, key };
      // `ringraft/kv` has no timeout for a single get.
      if (sdk !== undefined && world.chance(0.35)) return run({ target, limits });
      const put = putIntent(context, target, hasLargeValues ? 5000 : 0);
      return run({ target, limits, put, otherKeys: world.chance(0.1) ? [] : undefined });
    }),
  );
  if (sdk !== undefined && world.chance(0.3)) calls.push(sdk.calls.putMany(bucket, keys, limits));
  return Promise.all(calls);
}

async function disturb({ context: { world, site }, bus }: CallsStage): Promise<void> {
  const kind = world.pick(['requests', 'responses', 'responses', 'reconnect', 'crash', 'freeze'] as const);
  const node = world.pick(site.cluster.founders);
  await world.sleep(world.pick([0, 5, 20]) * world.fraction());
  site.trace('fault', `under a session: ${kind}`);
  if (kind === 'requests') bus.requestGate = () => {};
  if (kind === 'responses') bus.responseGate = () => {};
  if (kind === 'reconnect') bus.setConnected(false);
  if (kind === 'crash') node.crash(false);
  if (kind === 'freeze') node.process?.pause();
  await world.sleep(world.pick([50, 600, 1500]));
  bus.requestGate = openGate;
  bus.responseGate = openGate;
  if (kind === 'reconnect') bus.setConnected(true);
  if (kind === 'crash') node.start();
  if (kind === 'freeze') node.process?.resume();
}

/** The context stays healthy, so any call that fails ends the run. */
export async function survivedFaults(stage: CallsStage): Promise<void> {
  const { context } = stage;
  for (let round = 0; round < 8; round++) {
    await Promise.all([disturb(stage), sendBursts(stage)]);
    await context.until('liveness', maxRecoveryMs, () => context.site.cluster.unsettledReason());
  }
}

/** A program with another bucket has learned the session's id, and acknowledges all its sequences. */
export async function borrowedSession({ context, bus, run }: CallsStage): Promise<void> {
  const { world, site } = context;
  const target = { bucket: 'sharded', key: 'web.session.borrowed' };
  const { onPublish } = bus;
  let id: string | undefined;
  bus.onPublish = (subject, payload, options) => {
    id ??= /([\w-]{22}) \d+ \d+/.exec(options?.headers?.[requestHeaders.session] ?? payload.toString('latin1'))?.[1];
    onPublish(subject, payload);
  };
  await run({ target, limits, put: putIntent(context, target) });
  bus.onPublish = onPublish;
  if (id === undefined) throw new Violation('result', 'a put has no session');
  const other = new SimEndpoint(
    site.network,
    'borrower',
    new SimProcess('borrower', world, { rate: 1, wallOffsetMs: 0 }),
  );
  const headers = { [requestHeaders.session]: `${id} 1000000 1000000` };
  other.publish('client', `kv.put.default.${target.key}`, Buffer.from('v'), { headers });
  await context.until('liveness', maxRecoveryMs, () =>
    context.ledger.oracleOf('default').liveKeys.includes(target.key) ? undefined : 'the other put is missing',
  );
  await run({ target, limits, put: putIntent(context, target) });
}
