/** The part of a `NatsConnection` that `nats` 2 and `@nats-io/nats-core` 3 share, and their events in one form. */
import { isError, optionKind } from '../../../base/index.js';
import { type PermissionViolation, unescapeSubject } from '../connections/connection.js';

/** A `NatsConnection` of `nats` 2 or of the `@nats-io` packages 3, over any transport. */
export type NatsClient = {
  readonly info?: { readonly max_payload: number } | undefined;
  publish(subject: string, payload?: Uint8Array, options?: object): void;
  subscribe(subject: string, options?: object): { unsubscribe(): void; drain(): Promise<unknown> };
  flush(): Promise<unknown>;
  status(): AsyncIterable<{ readonly type: string }>;
  closed(): Promise<unknown>;
  isClosed(): boolean;
  isDraining(): boolean;
};

const requiredMethods = ['publish', 'subscribe', 'flush', 'status', 'closed', 'isClosed', 'isDraining'] as const;

export const connectionOption = {
  ...optionKind<NatsClient>('a NatsConnection of nats 2 or @nats-io 3', (value) =>
    requiredMethods.every((name) => typeof (value as Partial<NatsClient> | null)?.[name] === 'function'),
  ),
  isSecret: true,
};

export type ClientEvent =
  | { readonly type: 'disconnect' | 'reconnect' | 'info' }
  | { readonly type: 'denial'; readonly denial: PermissionViolation }
  | { readonly type: 'error'; readonly code: string }
  | { readonly type: 'closed'; readonly cause: Error | undefined };

/** Version 2 has `data` and `permissionContext`, and version 3 has `error`. */
type LibraryStatus = {
  readonly type: string;
  readonly data?: unknown;
  readonly permissionContext?: PermissionViolation;
  readonly error?: Error & Partial<PermissionViolation>;
};

type ClientEventListener = (event: ClientEvent) => void;

function eventOf({ type, data, permissionContext, error }: LibraryStatus): ClientEvent | undefined {
  if (type === 'disconnect' || type === 'reconnect') return { type };
  if (type === 'ldm' || type === 'update') return { type: 'info' };
  if (type !== 'error') return undefined;
  const { operation, subject, queue } = permissionContext ?? error ?? {};
  if (!operation || !subject) return { type, code: error?.name ?? String(data) };
  return { type: 'denial', denial: { operation, subject: unescapeSubject(subject), queue } };
}

/** Whether the code of an `error` event is for a refused or expired login, in either version's spelling. */
export const isLoginRefusalCode = (code: string): boolean =>
  /authorization|(authentication|account)_?expired/i.test(code);

/** A waiting `status()` iterator cannot be cancelled, so all the stores that ever use a connection share one. */
const listenersByClient = new WeakMap<NatsClient, Set<ClientEventListener>>();

async function forwardClientEvents(client: NatsClient, listeners: ReadonlySet<ClientEventListener>): Promise<void> {
  const emit = (event: ClientEvent): void => {
    for (const listener of listeners) listener(event);
  };
  void client.closed().then((cause) => emit({ type: 'closed', cause: isError(cause) ? cause : undefined }));
  for await (const status of client.status()) {
    const event = eventOf(status);
    if (event !== undefined) emit(event);
  }
}

/** Returns a function that removes the listener. */
export function addClientEventListener(client: NatsClient, listener: ClientEventListener): () => void {
  const listeners = listenersByClient.get(client) ?? new Set();
  if (!listenersByClient.has(client)) void forwardClientEvents(client, listeners);
  listenersByClient.set(client, listeners.add(listener));
  return () => listeners.delete(listener);
}
