/** The only import of the `nats` package. It is loaded on demand, so that a process without a client never pays for it. */

export type { Auth, ConnectionOptions, Msg, MsgHdrs, NatsConnection } from 'nats';
export { connect, ErrorCode, headers, NatsError } from 'nats';
