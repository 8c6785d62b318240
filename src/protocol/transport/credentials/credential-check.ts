/** The expiry dates of everything that one NATS login depends on: its files, and the certificates of its servers. */
import type { X509Certificate } from 'node:crypto';
import { setMaxListeners } from 'node:events';
import { type Clock, hasTlsScheme, type NatsAddress, parseNatsAddress } from '../../../base/index.js';
import { type Credentials, isExpiring } from '../../wire/index.js';
import type { TlsServer } from '../bus.js';
import { type CredentialFiles, CredentialReader, type ExpiryDate } from './credential-files.js';
import { fetchServerChain } from './server-certificates.js';

const handshakeTimeoutMs = 3000;
/**
 * The polling interval for a server whose certificates are far from expiry. Any other server is polled at each check.
 */
const pollIntervalMs = 300_000;
const retryMs = 30_000;
/**
 * The certificates of an unresponsive server are remembered for this long, so that a restart does not clear an alert.
 */
const chainRetentionMs = 3_600_000;

type ObservedChain = { readonly chain: readonly X509Certificate[]; readonly timeMs: number };

export type NatsLogin = CredentialFiles & { readonly servers: readonly string[] };

/** Returns no address for malformed text. The attempt to connect to it reports the error. */
function tryParseAddress(text: string): readonly NatsAddress[] {
  try {
    return [parseNatsAddress(text)];
  } catch {
    return [];
  }
}

/** The configured servers that are reached over TLS. */
export const tlsServersOf = ({ servers, tls }: NatsLogin): readonly TlsServer[] =>
  servers
    .flatMap(tryParseAddress)
    .filter(({ shown: displayAddress }) => tls !== undefined || hasTlsScheme({ shown: displayAddress }))
    .map(({ host, port, shown: displayAddress }) => ({ host, port, shown: displayAddress, certificateName: host }));

export class CredentialExpiryCheck {
  private readonly reader: CredentialReader;
  private chainsByServer = new Map<string, ObservedChain>();
  private lastPolledMs = new Map<string, number>();
  private expiringServers = new Set<string>();

  constructor(
    private readonly files: CredentialFiles,
    private readonly clock: Clock,
  ) {
    this.reader = new CredentialReader(files);
  }

  /** Never rejects. Calls must not overlap. */
  async run(servers: readonly TlsServer[], signal?: AbortSignal): Promise<Credentials> {
    const { dates, unreadable, trusted } = await this.reader.read();
    await this.fetchDueServerChains(servers, signal);
    const nowMs = this.clock.wallMs();
    const withTimeLeft = (date: ExpiryDate) => ({ ...date, leftMs: date.expiresAtMs - nowMs });
    const chains = [...this.chainsByServer].map(([displayAddress, { chain }]) => {
      return {
        displayAddress,
        expiries: chain.length === 0 ? [] : trusted().expiryDatesOf('server', displayAddress, chain).map(withTimeLeft),
      };
    });
    this.expiringServers = new Set(
      chains.filter(({ expiries }) => expiries.some(isExpiring)).map(({ displayAddress }) => displayAddress),
    );
    return mergeCredentials([
      ...chains.map(({ expiries }) => ({ expiries, unreadable: [] })),
      { expiries: dates.map(withTimeLeft), unreadable },
    ]);
  }

  private async fetchDueServerChains(servers: readonly TlsServer[], signal: AbortSignal | undefined): Promise<void> {
    const nowMs = this.clock.nowMs();
    const listedServers = new Set(servers.map(({ shown: displayAddress }) => displayAddress));
    this.chainsByServer = new Map(
      [...this.chainsByServer].filter(
        ([displayAddress, { timeMs }]) => listedServers.has(displayAddress) && nowMs - timeMs < chainRetentionMs,
      ),
    );
    this.lastPolledMs = new Map([...this.lastPolledMs].filter(([, timeMs]) => nowMs - timeMs < pollIntervalMs));
    const dueServers = servers.filter(
      ({ shown: displayAddress }) => this.expiringServers.has(displayAddress) || !this.lastPolledMs.has(displayAddress),
    );
    if (dueServers.length === 0 || signal?.aborted) return;
    const abortController = new AbortController();
    // Each handshake adds a listener to the signal.
    setMaxListeners(0, abortController.signal);
    const abort = (): void => abortController.abort();
    const timer = this.clock.after(handshakeTimeoutMs, abort);
    signal?.addEventListener('abort', abort);
    await Promise.all(
      dueServers.map(async (server) => {
        const chain = await fetchServerChain(server, this.files, abortController.signal);
        if (chain !== undefined) this.chainsByServer.set(server.shown, { chain, timeMs: nowMs });
        // Retry sooner if the server's chain has never been read.
        const hasChain = this.chainsByServer.has(server.shown);
        this.lastPolledMs.set(server.shown, hasChain ? nowMs : nowMs - pollIntervalMs + retryMs);
      }),
    );
    timer.cancel();
    signal?.removeEventListener('abort', abort);
  }
}

/**
 * Merges the results without duplicates, sorted by expiry. If several have the same kind, source and subject, the
 * earliest counts.
 */
export function mergeCredentials(results: readonly Credentials[]): Credentials {
  const latestFirst = results
    .flatMap(({ expiries }) => expiries)
    .sort((item, other) => other.expiresAtMs - item.expiresAtMs);
  const expiries = new Map(latestFirst.map((item) => [JSON.stringify([item.kind, item.source, item.subject]), item]));
  const unreadable = new Map(results.flatMap((item) => item.unreadable).map((item) => [item.source, item]));
  return {
    expiries: [...expiries.values()].sort((item, other) => item.expiresAtMs - other.expiresAtMs),
    unreadable: [...unreadable.values()],
  };
}
