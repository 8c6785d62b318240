/** Shares the time between groups of searches, and within a group between its searches. */
import { messageOf } from '../../../../src/base/index.js';
import { SeedWorker } from '../../../simulation/pool.js';
import type { SeedSearch } from './searches.js';

export type Exploration = {
  /** No group may be empty. */
  readonly groups: readonly (readonly SeedSearch[])[];
  readonly jobs: number;
  readonly nextSeed: () => number;
  /** Asked before each run. A run that has begun is finished. */
  readonly isOver: () => boolean;
  readonly print: (text: string) => void;
};

type TimeAccount = { spentMs: number; running: number };

/** An account is charged when its run ends, so those with fewer runs in progress come first. */
const nextOf = <T extends TimeAccount>(accounts: readonly T[]): T =>
  accounts.toSorted((a, b) => a.running - b.running || a.spentMs - b.spentMs)[0] as T;

/** Resolves with the exit code: 1 if there was a find. */
export async function explore({ groups, jobs, nextSeed, isOver, print }: Exploration): Promise<number> {
  // The random order lets short explorations try different searches.
  const accounts = groups.map((searches) => ({
    spentMs: 0,
    running: 0,
    members: searches
      .map((search) => ({ search, spentMs: 0, running: 0, order: nextSeed() }))
      .sort((a, b) => a.order - b.order),
  }));
  const finds: string[] = [];
  const tried = new Set<SeedSearch>();
  let runs = 0;

  const work = async (): Promise<void> => {
    let worker = new SeedWorker();
    while (!isOver()) {
      const group = nextOf(accounts);
      const member = nextOf(group.members);
      const [{ search }, seed, startedMs] = [member, nextSeed(), performance.now()];
      for (const account of [group, member]) account.running++;
      const failure = await search.run(seed, worker).catch(messageOf);
      for (const account of [group, member]) {
        account.running--;
        account.spentMs += performance.now() - startedMs;
      }
      runs++;
      tried.add(search);
      if (failure === undefined) continue;
      finds.push(search.commandOf(seed));
      print(`FOUND ${search.commandOf(seed)}\n${failure.replace(/^/gm, '    ')}\n`);
      // The failure may have ended the worker's process.
      await worker.stop();
      worker = new SeedWorker();
    }
    await worker.stop();
  };
  await Promise.all(Array.from({ length: jobs }, work));

  print(`${runs} runs of ${tried.size} of ${groups.flat().length} searches; finds: ${finds.length}`);
  for (const command of finds) print(command);
  return finds.length === 0 ? 0 : 1;
}
