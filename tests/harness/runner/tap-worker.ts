/**
 * A process that runs tap files one after another, as the runner names them. They share the loaded product and its
 * optimised code. A file ends as it would in a process of its own: when it has left nothing on the event loop.
 */
import { Writable } from 'node:stream';
import { pathToFileURL } from 'node:url';
import root from 'tap';
import { endTitle } from './outcome.js';
import { beginFile } from './tap-file.js';
import { chargeUsage } from './usage.js';

/** Longer than the timeout of any call that a test may have abandoned. */
const maxDrainMs = 150_000;

function fail(reason: string): void {
  process.stdout.write(`${reason}\n`, () => process.exit(1));
}

async function run(path: string): Promise<void> {
  let drainTimer: NodeJS.Timeout | undefined;
  process.channel?.unref();
  process.once('beforeExit', () => {
    if (drainTimer === undefined) return fail('A test awaits a promise that can never settle.');
    clearTimeout(drainTimer);
    process.channel?.ref();
    const code = root.passing() ? Number(process.exitCode ?? 0) : 1;
    process.stdout.write(`\n${endTitle} ${JSON.stringify({ path, code, ...chargeUsage() })}\n`);
  });
  await root.test(path, async (test) => {
    beginFile(test);
    await import(pathToFileURL(path).href);
  });
  drainTimer = setTimeout(() => fail(`The file left these open: ${process.getActiveResourcesInfo()}`), maxDrainMs);
  drainTimer.unref();
}

root.setTimeout(0);
// If it were piped to standard output itself, the root would end as soon as the event loop is empty.
root.pipe(
  new Writable({
    write(chunk, _encoding, done) {
      process.stdout.write(chunk);
      done();
    },
  }),
);
process.on('message', run);
process.on('disconnect', () => process.exit());
