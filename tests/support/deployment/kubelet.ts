/**
 * Stands in for the kubelets of all machines. It runs each scheduled pod's own command and readiness probe as
 * processes, reports their state, and completes deletions. No container runs, so no limit is enforced.
 */
import { type ChildProcess, spawn } from 'node:child_process';
import { mkdirSync, symlinkSync, writeFileSync } from 'node:fs';
import { delimiter, join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { packageRoot } from '../../../src/base/index.js';
import { parseSize } from '../../../src/base/text/index.js';
import { type ControlPlane, pathOf, run, stopProcess } from './kubernetes.js';

type ContainerVariable = {
  readonly name: string;
  readonly valueFrom: {
    readonly fieldRef?: { readonly fieldPath: string };
    readonly resourceFieldRef?: { readonly resource: string; readonly divisor: string };
  };
};

type Container = {
  readonly image: string;
  readonly command: readonly string[];
  readonly args: readonly string[];
  readonly env: readonly ContainerVariable[];
  readonly resources: { readonly limits: { readonly memory: string } };
  readonly readinessProbe: { readonly exec: { readonly command: readonly string[] } };
};

export type Pod = {
  readonly metadata: { readonly name: string; readonly uid: string; readonly deletionTimestamp?: string };
  readonly spec: { readonly nodeName?: string; readonly containers: readonly [Container] };
  readonly status: { readonly conditions?: readonly { type: string; status: string; message?: string }[] };
};

export const podsPath = '/api/v1/namespaces/default/pods';
/** The container of this image starts, and never becomes ready. */
export const brokenImage = 'ringraft:broken';

export const isReady = ({ metadata, status }: Pod): boolean =>
  metadata.deletionTimestamp === undefined &&
  status.conditions?.some(({ type, status }) => type === 'Ready' && status === 'True') === true;

function variableOf(
  { metadata, spec }: Pod,
  { name, valueFrom: { fieldRef, resourceFieldRef } }: ContainerVariable,
): string {
  if (fieldRef?.fieldPath === 'metadata.name') return metadata.name;
  if (resourceFieldRef?.resource !== 'limits.memory') throw new Error(`the source of ${name} is not supported`);
  return String(parseSize(spec.containers[0].resources.limits.memory) / parseSize(resourceFieldRef.divisor));
}

export class Kubelet {
  /** The environment of a container. Its `kubectl exec` runs the command here. */
  readonly env: NodeJS.ProcessEnv;
  /** The processes, by the uid of their pod. */
  readonly processes = new Map<string, ChildProcess | undefined>();
  /** The machines whose kubelet does nothing. */
  readonly silentMachines = new Set<string | undefined>();
  /** Called with each listing of the pods. */
  onPods: (pods: readonly Pod[]) => void = () => {};
  private isStopped = false;
  private readonly running: Promise<void>;

  constructor(
    private readonly controlPlane: ControlPlane,
    directory: string,
    config: string,
  ) {
    const bin = join(directory, 'bin');
    mkdirSync(bin);
    symlinkSync(process.execPath, join(bin, 'node'));
    for (const name of ['kvd', 'kvctl']) symlinkSync(join(packageRoot(), 'dist', 'bin', `${name}.js`), join(bin, name));
    const exec = 'if [ "$1" = exec ]; then while [ "$1" != -- ]; do shift; done; shift; exec "$@"; fi';
    writeFileSync(join(bin, 'kubectl'), `#!/bin/sh\n${exec}\nexec '${pathOf('kubectl')}' "$@"\n`, { mode: 0o755 });
    const configPath = join(directory, 'cluster.config.json');
    writeFileSync(configPath, config);
    this.env = {
      ...controlPlane.env,
      PATH: `${bin}${delimiter}${process.env.PATH}`,
      KVD_CONFIG: configPath,
      KVCTL_CONFIG: configPath,
      KVD_DATA_DIRECTORY: join(directory, 'volumes'),
    };
    this.running = this.loop();
  }

  async pods(): Promise<readonly Pod[]> {
    return (await this.controlPlane.api<{ items: Pod[] }>('GET', podsPath)).items;
  }

  async reportReadiness({ metadata: { name, uid } }: Pod, isReady: boolean): Promise<void> {
    const status = { phase: 'Running', conditions: [{ type: 'Ready', status: isReady ? 'True' : 'False' }] };
    await this.controlPlane.api('PATCH', `${podsPath}/${name}/status`, { metadata: { uid }, status });
  }

  private async loop(): Promise<void> {
    while (!this.isStopped) {
      const pods = await this.pods();
      this.onPods(pods);
      const activePods = pods.filter(
        ({ spec }) => spec.nodeName !== undefined && !this.silentMachines.has(spec.nodeName),
      );
      await Promise.all(activePods.map((pod) => this.syncPod(pod)));
      await sleep(500);
    }
  }

  private async syncPod(pod: Pod): Promise<void> {
    const { name, uid, deletionTimestamp } = pod.metadata;
    if (deletionTimestamp !== undefined) {
      await stopProcess(this.processes.get(uid), 'SIGTERM');
      await this.controlPlane.api('DELETE', `${podsPath}/${name}?gracePeriodSeconds=0`);
      return;
    }
    const [{ image, command, args, env: variables, readinessProbe }] = pod.spec.containers;
    const env = {
      ...this.env,
      ...Object.fromEntries(variables.map((variable) => [variable.name, variableOf(pod, variable)])),
    };
    if (!this.processes.has(uid)) {
      const start = () => spawn(command[0] as string, [...command.slice(1), ...args], { env, stdio: 'ignore' });
      this.processes.set(uid, image === brokenImage ? undefined : start());
      await this.reportReadiness(pod, false);
    } else if (!isReady(pod) && image !== brokenImage && (await run(readinessProbe.exec.command, env)).code === 0) {
      await this.reportReadiness(pod, true);
    }
  }

  async stop(): Promise<void> {
    this.isStopped = true;
    await this.running.finally(() =>
      Promise.all([...this.processes.values()].map((child) => stopProcess(child, 'SIGKILL'))),
    );
  }
}
