/**
 * A client process. It uses either the direct client, as an administrator does, or the NATS API, as an application
 * does.
 */
import { type Clock, isRingraftError, pause, type Random, randomBetween } from '../../../src/base/index.js';
import { connectRequests, WatchClient } from '../../../src/client/api/index.js';
import type { KeyClient } from '../../../src/client/core/index.js';
import { connectClient } from '../../../src/client/direct/index.js';
import { logIn } from '../world/login.js';
import { SimProcess } from '../world/sim-process.js';
import { clusterName, subjectPrefix } from './node-services.js';
import type { SimSite } from './site.js';

/** Throws unless it is an error that the product reports to clients. */
export function ignoreClientError(error: unknown): undefined {
  if (!isRingraftError(error)) throw error;
  return undefined;
}

export class ClientProgram {
  readonly clock: Clock;
  readonly watcher: WatchClient;

  private constructor(
    readonly site: SimSite,
    readonly process: SimProcess,
    readonly random: Random,
    readonly keyClient: KeyClient,
    readonly isDirect: boolean,
    readonly bus: ReturnType<SimSite['network']['connect']>,
  ) {
    const { clock } = process;
    this.clock = clock;
    this.watcher = new WatchClient({ bus, clock, random, keyClient, prefix: async () => subjectPrefix });
  }

  /** With `grants`, an application has a login that allows only those. */
  static async start(
    site: SimSite,
    name: string,
    isDirect: boolean,
    grants?: readonly string[],
  ): Promise<ClientProgram> {
    const { world, network } = site;
    const process = new SimProcess(name, world, { rate: 1, wallOffsetMs: 0 });
    const bus = network.connect(name, process);
    if (grants !== undefined) logIn(bus, process.clock, grants);
    if (!site.clients.includes(name)) site.clients.push(name);
    const options = { clock: process.clock, random: world.fork(), timeoutMs: world.pick([1000, 3000]) };
    for (;;) {
      const keyClient = isDirect
        ? await connectClient(bus, { cluster: clusterName, ...options }).catch(ignoreClientError)
        : connectRequests(bus, { prefix: subjectPrefix, ...options });
      if (keyClient !== undefined) return new ClientProgram(site, process, world.fork(), keyClient, isDirect, bus);
      await pause(process.clock, 100);
    }
  }

  get name(): string {
    return this.process.name;
  }

  between(min: number, max: number): number {
    return randomBetween(this.random, min, max);
  }

  pick<T>(choices: readonly T[]): T {
    return choices[this.between(0, choices.length - 1)] as T;
  }

  /** Repeats a step, with a pause of up to `thinkMs` before each. Resolves when `shouldContinue` is false. */
  async repeat(shouldContinue: () => boolean, thinkMs: number, step: () => Promise<void>): Promise<void> {
    try {
      while (shouldContinue()) {
        await pause(this.clock, this.between(1, thinkMs));
        const isSkipped = this.site.world.chance(1 - this.site.loadShare);
        if (shouldContinue() && !isSkipped) await step().catch(ignoreClientError);
      }
    } catch (error) {
      this.site.world.fail(error);
    }
  }
}
