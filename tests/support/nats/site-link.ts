/** A TCP proxy on loopback that links two sites and can be partitioned. */
import { type AddressInfo, connect, createServer, type Socket } from 'node:net';

export class SiteLink {
  private readonly sockets = new Set<Socket>();
  private isPartitioned = false;
  private targetPort = 0;
  private readonly server = createServer((clientSocket) => {
    if (this.isPartitioned) {
      clientSocket.destroy();
      return;
    }
    const serverSocket = connect(this.targetPort, '127.0.0.1');
    for (const [socket, peerSocket] of [
      [clientSocket, serverSocket],
      [serverSocket, clientSocket],
    ] as const) {
      this.sockets.add(socket);
      socket.on('error', () => {});
      socket.on('close', () => {
        this.sockets.delete(socket);
        peerSocket.destroy();
      });
      socket.pipe(peerSocket);
    }
  });

  static async open(): Promise<SiteLink> {
    const link = new SiteLink();
    await new Promise<void>((resolve) => link.server.listen(0, '127.0.0.1', resolve));
    return link;
  }

  get url(): string {
    return `nats://127.0.0.1:${(this.server.address() as AddressInfo).port}`;
  }

  forwardTo(url: string): void {
    this.targetPort = Number(new URL(url).port);
  }

  partition(): void {
    this.isPartitioned = true;
    for (const socket of this.sockets) socket.destroy();
  }

  heal(): void {
    this.isPartitioned = false;
  }

  close(): void {
    this.partition();
    this.server.close();
  }
}
