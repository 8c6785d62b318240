/** The path from which programs for release 0.1 import the NATS connection. Nothing in src may use it. */
export * from '../protocol/transport/index.js';
