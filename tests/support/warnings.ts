/** Records the process warnings of the client libraries. Each is emitted once per process, so they are kept for all tests. */
import { setImmediate } from 'node:timers/promises';

const messages: string[] = [];
process.on('warning', ({ name, message }) => {
  if (name === 'RingraftWarning') messages.push(message);
});

/** The first warning so far that contains `text`. */
export async function warningWith(text: string): Promise<string | undefined> {
  // Node emits a warning on the next tick.
  await setImmediate();
  return messages.find((message) => message.includes(text));
}
