/** The level of the JetStream API that nodes serve, and the places where nats-server tells or checks it. */
import type { BusHeaders } from '../../protocol/transport/index.js';

/** Clients use per-key TTLs only from this level on. The later levels add nothing to key-value buckets. */
export const apiVersion = 1;
export const requiredLevelHeader = 'Nats-Required-Api-Level';

type Metadata = Readonly<Record<string, string>>;

export function requiresHigherLevel(headers: BusHeaders | undefined): boolean {
  const requiredLevel = headers?.[requiredLevelHeader];
  return !!requiredLevel && !(/^[+-]?\d+$/.test(requiredLevel) && Number(requiredLevel) <= apiVersion);
}

/** Without the entries that a server adds, which clients send back in an update. Undefined instead of empty. */
export function withoutLevels(metadata: Metadata | undefined): Metadata | undefined {
  const {
    '_nats.level': _level,
    '_nats.req.level': _required,
    '_nats.ver': _version,
    ...userMetadata
  } = metadata ?? {};
  return Object.keys(userMetadata).length === 0 ? undefined : userMetadata;
}

/** The metadata of a stream or consumer in a response. */
export const withLevels = (metadata: Metadata | undefined, requiredLevel: number): Metadata => ({
  ...withoutLevels(metadata),
  '_nats.level': String(apiVersion),
  '_nats.req.level': String(requiredLevel),
});
