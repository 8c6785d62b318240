/** Runs the product's `startServices` on one incarnation of a simulated node. */
import { RingraftError } from '../../../src/base/index.js';
import { type ServicePorts, type Services, type ServicesConfig, startServices } from '../../../src/kvd/services.js';
import type { Host } from '../../../src/node/multiraft/index.js';

export type ServiceSettings = Partial<
  ServicesConfig & Pick<ServicePorts, 'connectRemote' | 'connectLeaf' | 'lanePlacer'>
>;

export class NodeServices {
  running: Services | undefined;
  private readonly stopping = new AbortController();
  private startPromise: Promise<Services | undefined> | undefined;

  constructor(
    private readonly host: Host,
    private readonly ports: Pick<ServicePorts, 'bus' | 'clock' | 'random' | 'logger' | 'lanePlacer' | 'nodeMetadata'>,
    private readonly config: Pick<ServicesConfig, 'cluster' | 'nodeId' | 'version'>,
  ) {}

  /** Several workloads may need the services. The first call starts them, with its settings. */
  start(settings: ServiceSettings = {}): Promise<Services | undefined> {
    const connectRemote = (from: string) =>
      Promise.reject(new RingraftError('UNREACHABLE', `no network leads to ${from}`));
    const ports = { ...this.ports, stopping: this.stopping.signal, connectRemote, ...settings };
    this.startPromise ??= startServices(this.host, ports, { ...this.config, subjectPrefix: 'kv', ...settings });
    // The caller handles a rejection.
    this.startPromise.then(
      (services) => {
        this.running = services;
      },
      () => {},
    );
    return this.startPromise;
  }

  /** Stops the services and the host in kvd's order. `isRestart`: the node restarts within its process. */
  async stop(stopHost: () => Promise<void>, isRestart = false): Promise<void> {
    if (!isRestart || this.running === undefined) this.stopping.abort();
    const services = await this.startPromise;
    await services?.stop();
    await stopHost();
    await services?.router.close();
  }
}
