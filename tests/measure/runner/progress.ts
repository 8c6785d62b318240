/** Long work over keys, with its progress shown on standard error. */
import { startProgress } from '../../../src/tools/terminal/progress.js';

/** Returns the elapsed seconds. */
export async function withProgress(
  label: string,
  keys: number,
  task: (onDone: (keys: number) => void) => Promise<void>,
): Promise<number> {
  const progress = startProgress({ err: process.stderr }, label, keys, 'keys');
  const startedMs = performance.now();
  try {
    await task((count) => progress.advance(count));
  } finally {
    progress.stop();
  }
  return (performance.now() - startedMs) / 1000;
}
