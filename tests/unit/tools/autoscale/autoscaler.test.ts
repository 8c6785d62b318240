/**
 * Goal: the autoscaler adds and removes one node at a time without flapping. Wherever it is killed, it never terminates
 * a machine whose node is still a member, and leaks no machine. Method: a model of a cluster and its machines on a
 * virtual clock.
 */
import test from '#ava';
import { assert, RingraftError } from '../../../../src/base/index.js';
import type { ManagerRequest, NodeView } from '../../../../src/protocol/wire/index.js';
import {
  type AutoscaleObservation,
  type AutoscalePolicy,
  Autoscaler,
  type AutoscaleStep,
  parseStep,
} from '../../../../src/tools/autoscale/index.js';
import { aMove, aNodeView, threeNodes } from '../../../support/builders/views.js';
import { VirtualClock } from '../../../support/virtual-clock.js';
import { seenWith } from './cluster-observation.js';

const policy: AutoscalePolicy = {
  minNodes: 3,
  maxNodes: 5,
  targets: { operationsPerSecond: 1000 },
  prefix: 'auto',
  zones: [],
  growAfterMs: 10_000,
  shrinkAfterMs: 30_000,
  stepTimeoutMs: 20_000,
};
const bootMs = 3000;
const moveMs = 5000;

class Fixture {
  readonly clock = new VirtualClock();
  readonly machines = new Set<string>();
  /** The admin commands and shell commands that were executed. */
  readonly done: string[] = [];
  readonly said: string[] = [];
  nodes: readonly NodeView[] = threeNodes();
  perSecond = 0;
  kept: AutoscaleStep | undefined;
  failing: 'add' | 'remove' | 'boot' | 'cluster' | undefined;
  shortfall: string | undefined;
  effects = 0;
  /** The autoscaler is killed right after this effect, and started again. */
  killedAfter = -1;
  private epoch = 1;
  private movesUntilMs = 0;

  constructor() {
    this.start();
  }

  get names(): readonly string[] {
    return this.nodes.map(({ id }) => id);
  }

  change(id: string, fields: Partial<NodeView>): void {
    this.epoch++;
    this.nodes = this.nodes.map((node) => (node.id === id ? { ...node, ...fields } : node));
  }

  async run(seconds: number, perSecond = this.perSecond): Promise<void> {
    this.perSecond = perSecond;
    await this.clock.advance(1000 * seconds);
  }

  async until(line: RegExp, perSecond: number): Promise<void> {
    for (let left = 300; !line.test(this.said.at(-1) ?? ''); left--) {
      assert(left > 0, () => `never ${line}: ${this.said.join('\n')}`);
      await this.run(1, perSecond);
    }
  }

  private start(): void {
    const effect = <T>(result: T): Promise<T> => {
      if (++this.effects !== this.killedAfter) return Promise.resolve(result);
      this.clock.after(1000, () => this.start());
      return new Promise(() => {});
    };
    void new Autoscaler(
      {
        clock: this.clock,
        signal: new AbortController().signal,
        observe: async () => this.look(),
        describeUnderReplication: async () => this.shortfall,
        sendAdminCommand: (request) => effect(this.order(request)),
        loadStep: async () => parseStep(this.kept, policy),
        saveStep: (step) => {
          this.kept = step;
          return effect(undefined);
        },
        runMachineCommand: (command, step) => effect(this.runCommand(command, step)),
        log: (message) => void this.said.push(message),
      },
      policy,
    ).run();
  }

  private look(): AutoscaleObservation {
    if (this.failing === 'cluster') throw new RingraftError('NO_LEADER', 'no manager');
    const seen = seenWith(this.nodes, this.perSecond);
    const moves = this.clock.nowMs() < this.movesUntilMs ? [aMove()] : [];
    return { ...seen, view: { ...seen.view, epoch: this.epoch, moves } };
  }

  private order(request: ManagerRequest): void {
    const id = (request as { readonly node: string }).node;
    const conditionOf = () => this.nodes.find((node) => node.id === id)?.condition;
    this.done.push(`${request.op} ${id}`);
    if (request.op === 'recommission') this.change(id, { condition: 'up' });
    else if (request.op === 'decommission') {
      assert(conditionOf() === 'drained', `${id} holds replicas`);
      this.epoch++;
      this.nodes = this.nodes.filter((node) => node.id !== id);
    } else {
      this.change(id, { condition: 'draining' });
      this.clock.after(moveMs, () => conditionOf() === 'draining' && this.change(id, { condition: 'drained' }));
    }
  }

  private runCommand(command: 'add' | 'remove', { node, zone }: AutoscaleStep): string | undefined {
    this.done.push(`${command} ${node}`);
    assert(!this.names.includes(node), `${command} runs for ${node}, which is in the cluster`);
    if (command === 'add' && !this.machines.has(node)) {
      assert(this.clock.nowMs() >= this.movesUntilMs, 'a node is added while replicas move');
      this.machines.add(node);
      if (this.failing === undefined) this.clock.after(bootMs, () => this.join(node, zone));
    }
    if (this.failing === command) return 'ended with exit code 1';
    if (command === 'remove') this.machines.delete(node);
    return undefined;
  }

  private join(node: string, zone: string): void {
    this.epoch++;
    this.nodes = [...this.nodes, aNodeView(node, { zone })];
    this.movesUntilMs = this.clock.nowMs() + moveMs;
  }
}

test('nodes join up to the maximum as load rises, and are drained, removed and terminated as it falls', async (t) => {
  const fixture = new Fixture();
  await fixture.run(120, 9000);
  t.deepEqual(fixture.nodes.map(({ zone }) => zone).slice(3), ['z1', 'z2']);
  t.regex(fixture.said.at(-1) as string, /5 is the maximum/);
  await fixture.run(200, 0);
  t.deepEqual(fixture.done, [
    'add auto-1',
    'add auto-2',
    'drain auto-2',
    'decommission auto-2',
    'remove auto-2',
    'drain auto-1',
    'decommission auto-1',
    'remove auto-1',
  ]);
});

test('after a kill at any side effect, the next autoscaler reaches the same final state', async (t) => {
  for (let killedAfter = 1, isKilled = true; isKilled; killedAfter++) {
    const fixture = new Fixture();
    fixture.killedAfter = killedAfter;
    await fixture.run(50, 9000);
    t.deepEqual([fixture.names.length, [...fixture.machines]], [5, fixture.names.slice(3)], `after ${killedAfter}`);
    await fixture.run(130, 0);
    t.deepEqual([fixture.names.length, fixture.machines.size, fixture.kept], [3, 0, undefined], `after ${killedAfter}`);
    isKilled = fixture.effects >= killedAfter;
    if (!isKilled) t.is(killedAfter, 19);
  }
});

test('no node is drained while a shard is under-replicated', async (t) => {
  const fixture = new Fixture();
  fixture.shortfall = '1 shard has fewer than 3 caught-up replicas';
  await fixture.run(30, 3500);
  await fixture.run(200, 0);
  t.deepEqual(fixture.done, ['add auto-1']);
  fixture.shortfall = undefined;
  await fixture.until(/auto-1 is drained/, 0);
});

test('short peaks, short lulls and a load near the target change nothing', async (t) => {
  const fixture = new Fixture();
  const swing = async (seconds: number, one: number, other: number): Promise<void> => {
    for (let round = 0; round < 8; round++) await fixture.run(seconds, round % 2 === 0 ? one : other);
  };
  await swing(8, 9000, 2000);
  t.deepEqual(fixture.done, []);
  await swing(60, 3100, 2900);
  await swing(25, 0, 3000);
  t.deepEqual(fixture.done, ['add auto-1']);
});

for (const [what, happens] of Object.entries<(fixture: Fixture) => void>({
  'another node goes down': (fixture) => fixture.change('n1', { condition: 'down', liveness: 'dead' }),
  'the load rises': (fixture) => {
    fixture.perSecond = 4500;
  },
})) {
  test(`a drain is cancelled when ${what}`, async (t) => {
    const fixture = new Fixture();
    await fixture.run(30, 3500);
    await fixture.until(/waiting until auto-1 is drained/, 0);
    happens(fixture);
    await fixture.run(8);
    t.deepEqual(fixture.done, ['add auto-1', 'drain auto-1', 'recommission auto-1']);
    t.is(fixture.kept, undefined);
  });
}

for (const failing of ['add', 'boot'] as const) {
  test(`a machine is terminated if its ${failing} fails, and another try follows`, async (t) => {
    const fixture = new Fixture();
    fixture.failing = failing;
    await fixture.until(/auto-1 is removed/, 3500);
    t.is(fixture.machines.size, 0);
    fixture.failing = undefined;
    await fixture.run(30);
    t.deepEqual([fixture.done, fixture.names.length], [['add auto-1', 'remove auto-1', 'add auto-1'], 4]);
  });
}

test('a remove command that keeps failing is abandoned and reported', async (t) => {
  const fixture = new Fixture();
  await fixture.run(30, 3500);
  fixture.failing = 'remove';
  await fixture.until(
    /giving up: auto-1 has left the cluster, but its machine may still be running\. Stop it manually/,
    0,
  );
  t.is(fixture.done.filter((line) => line === 'remove auto-1').length, 3);
});

test('a managed node that is down is replaced, and its machine is terminated', async (t) => {
  const fixture = new Fixture();
  await fixture.run(30, 3500);
  fixture.change('auto-1', { condition: 'down', liveness: 'dead', replicas: 0 });
  await fixture.run(90);
  t.deepEqual([fixture.names.slice(3), [...fixture.machines]], [['auto-3'], ['auto-3']]);
});

test('unmanaged nodes stay, and so does the only node of a required zone', async (t) => {
  const fixture = new Fixture();
  fixture.nodes = [
    ...['n1', 'n2'].map((id) => aNodeView(id)),
    aNodeView('n4', { zone: 'z1' }),
    aNodeView('auto-7', { zone: 'z3' }),
  ];
  await fixture.run(100, 0);
  t.deepEqual(fixture.done, []);
  t.is(parseStep({ action: 'remove', node: 'n1', zone: 'z1' }, policy), undefined);
  t.is(parseStep({ action: 'add', node: 'auto-1', zone: '$(id)' }, policy), undefined);
});

test('time during which the cluster does not respond does not count as low load', async (t) => {
  const fixture = new Fixture();
  await fixture.run(8, 9000);
  fixture.failing = 'cluster';
  await fixture.run(60);
  fixture.failing = undefined;
  await fixture.run(8);
  t.deepEqual(fixture.done, []);
  await fixture.run(5);
  t.deepEqual(fixture.done, ['add auto-1']);
});

test('a node is not removed if its machine hosts other nodes', async (t) => {
  const fixture = new Fixture();
  fixture.nodes = [...threeNodes(), ...['auto-7', 'auto-7-p2'].map((id) => aNodeView(id, { zone: 'z3' }))];
  await fixture.run(100, 0);
  t.deepEqual(fixture.done, []);
  t.regex(fixture.said.at(-1) ?? '', /no node named auto-NUMBER can be removed/);
});
