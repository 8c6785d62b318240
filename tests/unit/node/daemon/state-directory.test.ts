/** Goal: whatever a crash leaves of an exchange of engines, the next start finds one that is whole. Method: it breaks off at every step. */
import { mkdirSync, readdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import test from '#ava';
import { type DirectoryWork, StateDirectory } from '../../../../src/node/daemon/index.js';
import { inDirectory } from '../../../support/temporary-directory.js';

function make(directory: string, name: string, mark: string): void {
  mkdirSync(join(directory, name));
  writeFileSync(join(directory, name, mark), '');
}

/** What is there, with the marks in it. */
const contents = (directory: string): readonly string[] =>
  readdirSync(directory, { withFileTypes: true })
    .map((entry) => (entry.isDirectory() ? `${entry.name}: ${readdirSync(join(directory, entry.name))}` : entry.name))
    .sort();

/** Does so many steps, and of the next one nothing or all. */
function breakingOffAfter(steps: number, isLastDone: boolean): DirectoryWork {
  const { work } = new StateDirectory('');
  let done = 0;
  const doing = async (step: () => Promise<void>): Promise<void> => {
    if (done++ < steps) return step();
    if (isLastDone) await step();
    throw new Error('the process ends here');
  };
  return {
    rename: (from, to) => doing(() => work.rename(from, to)),
    remove: (path) => doing(() => work.remove(path)),
  };
}

test('an exchange that breaks off is undone before the new engine is whole, and finished afterwards', async (t) => {
  const outcomes = new Set<string>();
  for (let steps = 0, isThrough = false; !isThrough; steps++) {
    for (const isLastDone of [false, true]) {
      await inDirectory('exchange', async (directory) => {
        make(directory, 'state', 'old');
        make(directory, 'state.damaged', 'older');
        make(directory, 'state.renewing', 'new');
        new StateDirectory(directory).ask('a reason');
        const broken = new StateDirectory(directory, breakingOffAfter(steps, isLastDone));
        isThrough = await broken.replace().then(
          () => true,
          () => false,
        );
        const next = new StateDirectory(directory);
        if (await next.isRenewing()) await next.finish();
        t.false(await next.isRenewing());
        const found = contents(directory).join(', ');
        outcomes.add(found);
        const isFinished = steps > 0 || isLastDone;
        t.is(
          found,
          isFinished ? 'state.damaged: old, state: new' : 'state.damaged: older, state.reason, state: old',
          `${steps} ${isLastDone}`,
        );
        t.is(await next.askedFor(), isFinished ? undefined : 'a reason');
      });
    }
    t.true(steps < 10);
  }
  t.is(outcomes.size, 2);
});
