/** The real control plane of Kubernetes on loopback: etcd, the API server, the controllers and the scheduler. */
import { type ChildProcess, spawn } from 'node:child_process';
import { generateKeyPairSync, randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { readFileSync, writeFileSync } from 'node:fs';
import { request } from 'node:https';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { freePorts, programPath } from '../../../src/tools/local-cluster/index.js';
import { until } from '../until.js';

const programs = ['etcd', 'kube-apiserver', 'kube-controller-manager', 'kube-scheduler', 'kubectl'] as const;
export const missingPrograms = programs.filter((name) => programPath(name, process.env) === undefined);
export const pathOf = (name: (typeof programs)[number]): string => programPath(name, process.env) as string;

export type ProgramResult = { readonly code: number | null; readonly output: string };

/** Runs a program to its end. `output` has both of its streams. */
export async function run(command: readonly string[], env: NodeJS.ProcessEnv, input = ''): Promise<ProgramResult> {
  const child = spawn(command[0] as string, command.slice(1), { env });
  child.stdin.on('error', () => {}).end(input);
  const [out, err] = await Promise.all([text(child.stdout), text(child.stderr), once(child, 'close')]);
  return { code: child.exitCode, output: out + err };
}

export async function stopProcess(child: ChildProcess | undefined, signal: NodeJS.Signals): Promise<void> {
  if (child === undefined || child.exitCode !== null || child.signalCode !== null) return;
  child.kill(signal);
  await once(child, 'exit');
}

export class ControlPlane {
  readonly env: NodeJS.ProcessEnv;
  private readonly children: ChildProcess[] = [];
  private readonly token = randomUUID();
  private readonly kubeconfig: string;
  private readonly certificate: string;
  private server = '';

  constructor(private readonly directory: string) {
    this.kubeconfig = join(directory, 'kubeconfig');
    this.certificate = join(directory, 'certificates', 'apiserver.crt');
    this.env = { PATH: process.env.PATH, HOME: directory, KUBECONFIG: this.kubeconfig };
  }

  private start(name: (typeof programs)[number], flags: Readonly<Record<string, unknown>>): void {
    const args = Object.entries(flags).map(([flag, value]) => `--${flag}=${value}`);
    this.children.push(spawn(pathOf(name), args, { cwd: this.directory, env: this.env, stdio: 'ignore' }));
  }

  async startApi(): Promise<void> {
    const [clientPort, peerPort, port] = await freePorts(3);
    const [clientUrl, peerUrl] = [clientPort, peerPort].map((listenPort) => `http://127.0.0.1:${listenPort}`);
    this.server = `https://127.0.0.1:${port}`;
    const { privateKey } = generateKeyPairSync('rsa', { modulusLength: 2048 });
    writeFileSync(join(this.directory, 'signing.pem'), privateKey.export({ type: 'pkcs1', format: 'pem' }));
    writeFileSync(join(this.directory, 'tokens.csv'), `${this.token},test,1,system:masters\n`);
    const config = {
      clusters: [{ name: 'test', cluster: { server: this.server, 'certificate-authority': this.certificate } }],
      users: [{ name: 'test', user: { token: this.token } }],
      contexts: [{ name: 'test', context: { cluster: 'test', user: 'test' } }],
    };
    writeFileSync(this.kubeconfig, JSON.stringify({ ...config, 'current-context': 'test' }));
    this.start('etcd', {
      'listen-client-urls': clientUrl,
      'advertise-client-urls': clientUrl,
      'listen-peer-urls': peerUrl,
      'initial-advertise-peer-urls': peerUrl,
      'initial-cluster': `default=${peerUrl}`,
    });
    this.start('kube-apiserver', {
      'etcd-servers': clientUrl,
      'bind-address': '127.0.0.1',
      'advertise-address': '127.0.0.1',
      'secure-port': port,
      'cert-dir': 'certificates',
      'token-auth-file': 'tokens.csv',
      'service-account-issuer': 'test',
      'service-account-key-file': 'signing.pem',
      'service-account-signing-key-file': 'signing.pem',
      // The default reconciler refuses a loopback address.
      'endpoint-reconciler-type': 'none',
      // These plugins wait for controllers that do not run here.
      'disable-admission-plugins': 'ServiceAccount,TaintNodesByCondition,StorageObjectInUseProtection',
    });
    await until('the API server responds', () => this.api('GET', '/api/v1/namespaces/default'));
  }

  startControllers(): void {
    const flags = { kubeconfig: this.kubeconfig, 'leader-elect': false, 'secure-port': 0 };
    this.start('kube-controller-manager', { ...flags, controllers: 'statefulset,disruption,persistentvolume-binder' });
    this.start('kube-scheduler', flags);
  }

  /** Rejects with the server's response unless the request succeeds. */
  async api<T = object>(method: string, path: string, body?: object): Promise<T> {
    const type = method === 'PATCH' ? 'application/merge-patch+json' : 'application/json';
    const headers = { authorization: `Bearer ${this.token}`, 'content-type': type };
    const pendingRequest = request(`${this.server}${path}`, { method, headers, ca: readFileSync(this.certificate) });
    const [response] = await once(pendingRequest.end(body && JSON.stringify(body)), 'response');
    const responseText = await text(response);
    if (response.statusCode >= 300) throw new Error(`${method} ${path}: ${responseText}`);
    return JSON.parse(responseText) as T;
  }

  async kubectl(args: readonly string[], input?: string): Promise<string> {
    const { code, output } = await run([pathOf('kubectl'), ...args], this.env, input);
    if (code !== 0) throw new Error(`kubectl ${args.join(' ')}: ${output}`);
    return output;
  }

  async addMachine(name: string, taints: readonly object[] = []): Promise<void> {
    const capacity = { cpu: '8', memory: '32Gi', pods: '110' };
    await this.api('POST', '/api/v1/nodes', {
      metadata: { name, labels: { 'kubernetes.io/hostname': name } },
      spec: { taints },
      status: { capacity, allocatable: capacity, conditions: [{ type: 'Ready', status: 'True' }] },
    });
  }

  async addVolume(name: string): Promise<void> {
    const spec = { capacity: { storage: '100Gi' }, accessModes: ['ReadWriteOnce'], hostPath: { path: `/${name}` } };
    await this.api('POST', '/api/v1/persistentvolumes', { metadata: { name }, spec });
  }

  async stop(): Promise<void> {
    await Promise.all(this.children.map((child) => stopProcess(child, 'SIGKILL')));
  }
}
