/**
 * The membership changes of a churn run: nodes join, are drained, recommissioned, decommissioned, killed and restarted,
 * and die for good. At most two are down at a time, and nearly always at most one, so that a majority remains.
 *
 * Invariant: a decommissioned node is never started again.
 */
import { rmSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import { isRingraftError, type Random, randomBetween } from '../../../../src/base/index.js';
import type { DirectClient } from '../../../../src/client/direct/index.js';
import type { ClusterView, ManagerRequest } from '../../../../src/protocol/wire/index.js';
import type { ViolationLog } from '../../crash/violations.js';
import type { MeasuredCluster } from './measured-cluster.js';
import { viewOf } from './placement.js';

const maxNodes = 6;
const downtimeMs = [300, 12_000] as const;
const pauseMs = [1500, 7000] as const;
const commandTimeoutMs = 20_000;
const decommissionPollMs = 500;

export type ChurnAction = 'kill' | 'killTwo' | 'restart' | 'join' | 'drain' | 'recommission' | 'decommission' | 'death';

/** The relative probability of each action, when it is possible. */
const weights: Readonly<Record<ChurnAction, number>> = {
  kill: 30,
  killTwo: 4,
  restart: 15,
  join: 18,
  drain: 12,
  recommission: 10,
  decommission: 10,
  death: 6,
};

export class ChurnNodes {
  readonly actionCounts: Record<ChurnAction, number> = {
    kill: 0,
    killTwo: 0,
    restart: 0,
    join: 0,
    drain: 0,
    recommission: 0,
    decommission: 0,
    death: 0,
  };
  /** The number of admin commands that the manager refused because the cluster had changed meanwhile. */
  refusedCommands = 0;
  private readonly downNodes = new Set<string>();
  /** The nodes that are being decommissioned, or already are. */
  private readonly leavingNodes = new Set<string>();
  private readonly tasks = new Set<Promise<void>>();
  private isRunning = true;
  private joinedCount = 0;

  constructor(
    private readonly measuredCluster: MeasuredCluster,
    private readonly client: DirectClient,
    private readonly random: Random,
    private readonly violations: ViolationLog,
    private readonly log: (text: string) => void,
  ) {}

  /** Runs one action after another until the time is up. */
  async run(deadlineMs: number): Promise<void> {
    while (performance.now() < deadlineMs && !this.measuredCluster.isAborted) {
      await sleep(Math.min(this.drawBetween(pauseMs), Math.max(1, deadlineMs - performance.now())));
      await this.ignoreOperatingErrors(async () => {
        const view = await viewOf(this.client);
        const action = this.chooseAction(view);
        if (action === undefined) return;
        this.actionCounts[action]++;
        await this.perform(action, view);
      });
    }
  }

  /** Restarts the nodes that are down, and finishes the actions in progress. */
  async settle(): Promise<void> {
    this.isRunning = false;
    while (this.tasks.size > 0) await Promise.all(this.tasks);
  }

  private drawBetween([min, max]: readonly [number, number]): number {
    return randomBetween(this.random, min, max);
  }

  /** Tolerates a manager failover, or a command that came too late. The next action may succeed. */
  private async ignoreOperatingErrors(task: () => Promise<void>): Promise<void> {
    try {
      await task();
    } catch (error) {
      if (!isRingraftError(error)) throw error;
      this.refusedCommands++;
    }
  }

  /** Nodes with a process that is meant to stay. */
  private get presentNodes(): readonly string[] {
    return this.measuredCluster.nodeIds.filter((id) => !this.downNodes.has(id) && !this.leavingNodes.has(id));
  }

  /** The active members that are running. */
  private activeNodes({ nodes }: ClusterView): readonly string[] {
    const { presentNodes } = this;
    return nodes
      .filter(({ id, condition, liveness }) => condition === 'up' && liveness === 'alive' && presentNodes.includes(id))
      .map(({ id }) => id);
  }

  private drainedNodes({ nodes }: ClusterView): readonly string[] {
    return nodes
      .filter(
        ({ id, condition }) => (condition === 'drained' || condition === 'draining') && !this.leavingNodes.has(id),
      )
      .map(({ id }) => id);
  }

  private chooseAction(view: ClusterView): ChurnAction | undefined {
    const activeCount = this.activeNodes(view).length;
    const areAllUp = this.downNodes.size === 0 && view.nodes.every(({ condition }) => condition !== 'down');
    const isSettled = areAllUp && view.moves.length === 0 && view.waitingMoves === 0;
    const isPossible: Readonly<Record<ChurnAction, boolean>> = {
      kill: this.downNodes.size === 0,
      killTwo: areAllUp && activeCount >= 5,
      restart: this.downNodes.size === 0,
      join: view.nodes.length < maxNodes,
      drain: activeCount >= 4,
      recommission: this.drainedNodes(view).length > 0,
      decommission: activeCount >= 4 && this.leavingNodes.size === 0,
      death: isSettled && activeCount >= 5 && this.leavingNodes.size === 0,
    };
    const choices = (Object.keys(weights) as ChurnAction[]).filter((action) => isPossible[action]);
    let roll = randomBetween(
      this.random,
      1,
      Math.max(
        1,
        choices.reduce((sum, action) => sum + weights[action], 0),
      ),
    );
    return choices.find((action) => {
      roll -= weights[action];
      return roll <= 0;
    });
  }

  private pick(candidates: readonly string[]): string | undefined {
    return candidates.length === 0 ? undefined : candidates[randomBetween(this.random, 0, candidates.length - 1)];
  }

  private async perform(action: ChurnAction, view: ClusterView): Promise<void> {
    switch (action) {
      case 'join':
        this.join(view);
        return;
      case 'kill':
        this.kill(this.pick(this.presentNodes));
        return;
      case 'killTwo': {
        const first = this.pick(this.presentNodes);
        this.kill(first);
        this.kill(this.pick(this.presentNodes.filter((id) => id !== first)));
        return;
      }
      case 'restart':
        this.restart(this.pick(this.presentNodes));
        return;
      case 'drain':
        await this.sendCommand('drain', this.pick(this.activeNodes(view)));
        return;
      case 'recommission':
        await this.sendCommand('recommission', this.pick(this.drainedNodes(view)));
        return;
      case 'decommission':
        this.decommission(this.pick([...this.drainedNodes(view), ...this.activeNodes(view)]), false);
        return;
      case 'death':
        this.decommission(this.pick(this.activeNodes(view)), true);
    }
  }

  private runInBackground(work: () => Promise<void>): void {
    const task = work()
      .catch((error: unknown) => {
        if (!this.measuredCluster.isAborted) this.violations.add(`the run itself failed: ${String(error)}`);
      })
      .finally(() => this.tasks.delete(task));
    this.tasks.add(task);
  }

  private async sendCommand(op: 'drain' | 'recommission', node: string | undefined): Promise<void> {
    if (node === undefined) return;
    this.log(`${op} ${node}`);
    await this.client.admin.manage({ op, node } as ManagerRequest, commandTimeoutMs);
  }

  private join(view: ClusterView): void {
    const id = `j${++this.joinedCount}`;
    this.log(`${id} joins ${view.nodes.length} nodes`);
    // Every node gets its own zone, because zones take priority over the even load that is checked at the end.
    this.measuredCluster.join(id, `z-${id}`);
  }

  private kill(node: string | undefined): void {
    if (node === undefined) return;
    const downMs = this.drawBetween(downtimeMs);
    this.log(`SIGKILL of ${node} for ${downMs} ms`);
    this.downNodes.add(node);
    this.measuredCluster.kill(node);
    this.runInBackground(async () => {
      await this.measuredCluster.waitForExit(node);
      await this.sleepWhileRunning(downMs);
      this.measuredCluster.start(node);
      this.downNodes.delete(node);
    });
  }

  private restart(node: string | undefined): void {
    if (node === undefined) return;
    this.log(`restart of ${node}`);
    this.downNodes.add(node);
    this.runInBackground(async () => {
      await this.measuredCluster.stopCleanly(node);
      this.measuredCluster.start(node);
      this.downNodes.delete(node);
    });
  }

  /** A pause that the end of the run cuts short. */
  private async sleepWhileRunning(ms: number): Promise<void> {
    const deadlineMs = performance.now() + ms;
    while (this.isRunning && performance.now() < deadlineMs) await sleep(Math.min(100, deadlineMs - performance.now()));
  }

  /** Removes a node for good. With `killsFirst` it is killed first, and the other nodes must do without its data. */
  private decommission(node: string | undefined, killsFirst: boolean): void {
    if (node === undefined) return;
    this.log(`${killsFirst ? 'SIGKILL for good of' : 'decommission of'} ${node}`);
    this.leavingNodes.add(node);
    this.runInBackground(async () => {
      if (killsFirst) {
        this.measuredCluster.kill(node);
        await this.measuredCluster.waitForExit(node);
      }
      while (!this.measuredCluster.isAborted && !(await this.tryDecommission(node))) await sleep(decommissionPollMs);
      if (!killsFirst) await this.measuredCluster.stopCleanly(node);
      this.measuredCluster.forget(node);
      rmSync(this.measuredCluster.cluster.dataDirectoryOf(node), { recursive: true, force: true });
      this.log(`${node} is out`);
    });
  }

  private async tryDecommission(node: string): Promise<boolean> {
    try {
      const response = await this.client.admin.manage({ op: 'decommission', node }, commandTimeoutMs);
      return 'done' in response;
    } catch (error) {
      if (!isRingraftError(error)) throw error;
      return false;
    }
  }
}
