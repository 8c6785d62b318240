/**
 * Goal: wherever a crash interrupts an engine swap, the next start finds a complete engine. Method: the swap is
 * interrupted at every step.
 */
import { mkdirSync, readdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import test from '#ava';
import { type DirectoryOperations, StateDirectory } from '../../../../../src/kvd/daemon/index.js';
import { inDirectory } from '../../../../support/temporary-directory.js';

function make(directory: string, name: string, mark: string): void {
  mkdirSync(join(directory, name));
  writeFileSync(join(directory, name, mark), '');
}

/** Lists the directory, with the marker files in its subdirectories. */
const contents = (directory: string): readonly string[] =>
  readdirSync(directory, { withFileTypes: true })
    .map((entry) => (entry.isDirectory() ? `${entry.name}: ${readdirSync(join(directory, entry.name))}` : entry.name))
    .sort();

/** Performs `steps` steps and then crashes, before or after the next one. */
function breakingOffAfter(steps: number, isLastDone: boolean): DirectoryOperations {
  const { operations } = new StateDirectory('');
  let done = 0;
  const doing = async (step: () => Promise<void>): Promise<void> => {
    if (done++ < steps) return step();
    if (isLastDone) await step();
    throw new Error('the process ends here');
  };
  return {
    rename: (from, to) => doing(() => operations.rename(from, to)),
    remove: (path) => doing(() => operations.remove(path)),
  };
}

test('an interrupted swap is rolled back before the new engine is complete, and finished afterwards', async (t) => {
  const outcomes = new Set<string>();
  for (let steps = 0, isThrough = false; !isThrough; steps++) {
    for (const isLastDone of [false, true]) {
      await inDirectory('exchange', async (directory) => {
        make(directory, 'state', 'old');
        make(directory, 'state.damaged', 'older');
        make(directory, 'state.renewing', 'new');
        new StateDirectory(directory).requestRenewal('a reason');
        const broken = new StateDirectory(directory, breakingOffAfter(steps, isLastDone));
        isThrough = await broken.swapInRenewed().then(
          () => true,
          () => false,
        );
        const next = new StateDirectory(directory);
        if (await next.isRenewing()) await next.finishRenewal();
        t.false(await next.isRenewing());
        const found = contents(directory).join(', ');
        outcomes.add(found);
        const isFinished = steps > 0 || isLastDone;
        t.is(
          found,
          isFinished ? 'state.damaged: old, state: new' : 'state.damaged: older, state.reason, state: old',
          `${steps} ${isLastDone}`,
        );
        t.is(await next.renewalReason(), isFinished ? undefined : 'a reason');
      });
    }
    t.true(steps < 10);
  }
  t.is(outcomes.size, 2);
});
