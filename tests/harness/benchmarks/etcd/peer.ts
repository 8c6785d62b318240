/** Runs etcd on this machine: three members on loopback, as shipped. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { createAuthority, issueServerCertificate } from '../../../../src/tools/security/certificates.js';
import type { BenchmarkPeer, PeerStartOptions, PeerTarget } from '../peer.js';
import { applicationUnsupportedReason } from '../ringraft/single-keys.js';
import { ProcessPeer } from '../server-processes.js';
import type { ServerProgram } from '../server-programs.js';
import { freePorts } from '../shared/mesh-configs.js';
import { type BenchmarkWorkload, kindsOf } from '../workload.js';
import { connectEtcd } from './client.js';

const memberCount = 3;
const host = '127.0.0.1';
/** etcd would reach its default quota of 2 GB within minutes, because it keeps every version until it is compacted. */
const quotaBytes = 16 * 2 ** 30;

/**
 * Writes a certificate of the kind that a secured Ringraft has, and returns the settings that use it. Members have TLS
 * among each other too, because so have Ringraft's nodes.
 */
async function writeCertificates(directory: string) {
  const authority = await createAuthority('compare', Date.now());
  const { certificatePem, keyPem } = await issueServerCertificate(authority, [host], Date.now());
  const write = (name: string, pem: string): string => {
    writeFileSync(join(directory, name), pem, { mode: 0o600 });
    return join(directory, name);
  };
  const [certificate, key] = [write('server.pem', certificatePem), write('server-key.pem', keyPem)];
  const settings = {
    'cert-file': certificate,
    'key-file': key,
    'peer-cert-file': certificate,
    'peer-key-file': key,
    'peer-trusted-ca-file': write('ca.pem', authority.certificatePem),
  };
  return { authorityPem: authority.certificatePem, settings };
}

export class EtcdPeer extends ProcessPeer implements BenchmarkPeer {
  readonly title: string;
  readonly deployment: string;
  readonly client = 'its gRPC protocol over a connection to each member, HTTP/2 frames written by hand';

  constructor(
    private readonly program: ServerProgram | undefined,
    readonly name: 'etcd' | 'etcd-tls' = 'etcd',
  ) {
    super();
    this.title = name === 'etcd' ? 'etcd' : 'etcd, TLS';
    const tlsText = name === 'etcd' ? '' : ', and TLS to clients and to each other';
    this.deployment = `three members with default settings but a larger quota${tlsText}; a write is acknowledged when a majority has synced it to disk`;
  }

  unavailableReason(): string | undefined {
    return this.program === undefined ? 'etcd is not installed (--install installs it)' : undefined;
  }

  version(): string {
    return this.program?.version ?? 'unknown';
  }

  unsupportedReason(workload: BenchmarkWorkload): string | undefined {
    return this.name === 'etcd' ? undefined : applicationUnsupportedReason(workload);
  }

  caveatFor(workload: BenchmarkWorkload): string | undefined {
    const isBatch = kindsOf(workload).some((kind) => kind.startsWith('batch'));
    return isBatch ? 'a batch is one atomic transaction' : undefined;
  }

  async start({ directory }: PeerStartOptions): Promise<PeerTarget> {
    const processes = this.newProcesses(directory);
    const ports = await freePorts(2 * memberCount);
    const tls = this.name === 'etcd' ? undefined : await writeCertificates(directory);
    const urlOf = (index: number): string => `${tls === undefined ? 'http' : 'https'}://${host}:${ports[index]}`;
    const nameOf = (index: number): string => `etcd-${index + 1}`;
    const memberIndexes = Array.from({ length: memberCount }, (_, index) => index);
    const initialCluster = memberIndexes.map((index) => `${nameOf(index)}=${urlOf(memberCount + index)}`).join(',');
    for (const index of memberIndexes) {
      const settings = {
        name: nameOf(index),
        'data-dir': join(directory, nameOf(index)),
        'listen-client-urls': urlOf(index),
        'advertise-client-urls': urlOf(index),
        'listen-peer-urls': urlOf(memberCount + index),
        'initial-advertise-peer-urls': urlOf(memberCount + index),
        'initial-cluster': initialCluster,
        'initial-cluster-state': 'new',
        'quota-backend-bytes': String(quotaBytes),
        ...tls?.settings,
      };
      const args = Object.entries(settings).map(([name, value]) => `--${name}=${value}`);
      processes.start(nameOf(index), this.program?.path ?? 'etcd', args);
    }
    const servers = memberIndexes.map((index) => `${host}:${ports[index]}`);
    // Every member must accept a connection, and a linearizable read must succeed.
    await processes.waitUntilServing(async () => {
      const client = await connectEtcd(servers, tls?.authorityPem);
      try {
        await client.useRoute('leader');
        await client.get('ready', 'linearizable');
      } finally {
        await client.close();
      }
    });
    return { peer: this.name, servers, ...(tls && { authorityPem: tls.authorityPem }) };
  }
}
