/**
 * A process that subscribes on a bus and prints one JSON line per message: whether its bytes are intact, and its
 * number. Tests suspend it to see what a slow consumer receives.
 */
import { connectWire, type Lane } from '../../src/protocol/transport/index.js';
import { isIntact } from './nats/numbered-payload.js';

const [url = '', lane = 'raft', subject = ''] = process.argv.slice(2);
const bus = await connectWire({ servers: [url], name: 'listener' }, [lane as Lane]);
const print = (line: object): void => {
  process.stdout.write(`${JSON.stringify(line)}\n`);
};
bus.onConnectionChange((_, connected) => print({ connected }));
bus.subscribe(lane as Lane, subject, ({ payload }) => print({ at: payload.readUInt32BE(0), whole: isIntact(payload) }));
await bus.flush(lane as Lane);
print({ ready: true });
