/**
 * Goal: abandoned connection attempts never corrupt the data on the current connection. Method: a
 * minimal server leaves one attempt without a greeting, then greets and closes it in the middle of a message on the
 * next connection.
 */
import { createServer, type Socket } from 'node:net';
import { testDialling } from '../support/nats/bus-kinds.js';

const size = 1000;
const info = JSON.stringify({ server_id: 'T', version: '2.9.10', proto: 1, headers: true, max_payload: 1_048_576 });

class Peer {
  sid = '';
  private text = '';
  /** A `PONG` in the middle of a message would become part of its payload, so it waits for the end. */
  private heldPongs: string | undefined;

  constructor(
    readonly socket: Socket,
    greets: boolean,
  ) {
    socket.on('error', () => {});
    if (greets) this.greet();
    socket.on('data', (bytes: Buffer) => this.take(bytes.toString('latin1')));
  }

  greet(): void {
    this.socket.write(`INFO ${info}\r\n`);
  }

  beginMessage(start: string): void {
    this.heldPongs = '';
    this.socket.write(start);
  }

  endMessage(rest: string): void {
    this.socket.write(`${rest}${this.heldPongs}`);
    this.heldPongs = undefined;
  }

  private pong(): void {
    if (this.heldPongs === undefined) this.socket.write('PONG\r\n');
    else this.heldPongs += 'PONG\r\n';
  }

  private take(text: string): void {
    this.text += text;
    const lines = this.text.split('\r\n');
    this.text = lines.pop() ?? '';
    for (const line of lines) {
      if (line === 'PING') this.pong();
      const [verb, subject, sid = ''] = line.split(' ');
      if (verb === 'SUB' && subject === 'numbers') this.sid = sid;
    }
  }
}

testDialling(
  'an attempt to connect that was given up, and ends later, changes nothing on the connection that stands',
  async (t, { connectBus }) => {
    const peers: Peer[] = [];
    const waiting: (() => void)[] = [];
    // The second connection receives nothing, as over a partitioned link.
    const server = createServer((socket) => {
      peers.push(new Peer(socket, peers.length !== 1));
      for (const wake of waiting.splice(0)) wake();
    });
    await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
    const { port } = server.address() as { port: number };
    const peerAt = async (at: number): Promise<Peer> => {
      while (peers.length <= at) await new Promise<void>((resolve) => waiting.push(resolve));
      return peers[at] as Peer;
    };
    const until = async (holds: () => boolean): Promise<void> => {
      while (!holds()) await new Promise((resolve) => setTimeout(resolve, 5));
    };

    const bus = await connectBus({ servers: [`nats://127.0.0.1:${port}`], name: 'reader', connectTimeoutMs: 3000 }, [
      'raft',
    ]);
    const received: string[] = [];
    const changes: boolean[] = [];
    bus.onConnectionChange((_, connected) => changes.push(connected));
    bus.subscribe('raft', 'numbers', ({ payload }) => received.push(payload.toString('latin1')));
    t.teardown(async () => {
      await bus.close();
      for (const { socket } of peers) socket.destroy();
      server.close();
    });

    (await peerAt(0)).socket.destroy();
    const silent = await peerAt(1);
    const standing = await peerAt(2);
    await until(() => standing.sid !== '' && changes.at(-1) === true);
    standing.beginMessage(`MSG numbers ${standing.sid} ${size}\r\n${'a'.repeat(size / 2)}`);
    silent.greet();
    await new Promise((resolve) => setTimeout(resolve, 50));
    silent.socket.destroy();
    // Time enough for the client to react.
    await new Promise((resolve) => setTimeout(resolve, 700));
    standing.endMessage(`${'b'.repeat(size / 2)}\r\nMSG numbers ${standing.sid} 3\r\nend\r\n`);
    await until(() => received.includes('end') || peers.length > 3);
    t.deepEqual(received, ['a'.repeat(size / 2) + 'b'.repeat(size / 2), 'end']);
    t.deepEqual(changes, [false, true]);
    t.is(peers.length, 3);
  },
);
