/**
 * A client process. It uses either the direct client, as an administrator does, or the NATS API, as an application
 * does.
 */
import { type Clock, isRingraftError, pause, type Random, randomBetween } from '../../../src/base/index.js';
import { connectRequests, Watcher } from '../../../src/client/api/index.js';
import type { KeyClient } from '../../../src/client/core/index.js';
import { connectClient } from '../../../src/client/direct/index.js';
import { Life } from '../life.js';
import { logIn } from '../login.js';
import { clusterName, subjectPrefix } from './node-services.js';
import type { Site } from './site.js';

/** Throws unless it is an error that the product reports to clients. */
export function expected(error: unknown): undefined {
  if (!isRingraftError(error)) throw error;
  return undefined;
}

export class Program {
  readonly clock: Clock;
  readonly watcher: Watcher;

  private constructor(
    readonly site: Site,
    readonly life: Life,
    readonly random: Random,
    readonly keys: KeyClient,
    readonly isDirect: boolean,
    readonly bus: ReturnType<Site['network']['connect']>,
  ) {
    const { clock } = life;
    this.clock = clock;
    this.watcher = new Watcher({ bus, clock, random, keys, prefix: async () => subjectPrefix });
  }

  /** With `grants`, an application has a login that allows only those. */
  static async start(site: Site, name: string, isDirect: boolean, grants?: readonly string[]): Promise<Program> {
    const { world, network } = site;
    const life = new Life(name, world, { rate: 1, wallOffsetMs: 0 });
    const bus = network.connect(name, life);
    if (grants !== undefined) logIn(bus, life.clock, grants);
    if (!site.clients.includes(name)) site.clients.push(name);
    const options = { clock: life.clock, random: world.fork(), timeoutMs: world.pick([1000, 3000]) };
    for (;;) {
      const keys = isDirect
        ? await connectClient(bus, { cluster: clusterName, ...options }).catch(expected)
        : connectRequests(bus, { prefix: subjectPrefix, ...options });
      if (keys !== undefined) return new Program(site, life, world.fork(), keys, isDirect, bus);
      await pause(life.clock, 100);
    }
  }

  get name(): string {
    return this.life.name;
  }

  between(min: number, max: number): number {
    return randomBetween(this.random, min, max);
  }

  pick<T>(choices: readonly T[]): T {
    return choices[this.between(0, choices.length - 1)] as T;
  }

  /** Repeats a step, with a pause of up to `thinkMs` before each. Resolves when `goesOn` is false. */
  async repeat(goesOn: () => boolean, thinkMs: number, step: () => Promise<void>): Promise<void> {
    try {
      while (goesOn()) {
        await pause(this.clock, this.between(1, thinkMs));
        const isSkipped = this.site.world.chance(1 - this.site.loadShare);
        if (goesOn() && !isSkipped) await step().catch(expected);
      }
    } catch (error) {
      this.site.world.fail(error);
    }
  }
}
