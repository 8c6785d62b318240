import { messageOf, RingraftError } from '../../base/index.js';
import type { Bus } from '../transport/index.js';

/** Closes the bus of a client that owns it. */
export async function closeBus(bus: Bus): Promise<void> {
  try {
    await bus.close();
  } catch (cause) {
    const message = `the connection did not close cleanly: ${messageOf(cause)}; the client is closed anyway, and no action is needed`;
    throw new RingraftError('UNREACHABLE', message, { cause });
  }
}
