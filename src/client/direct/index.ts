/** The client of programs that may reach the nodes' internal subjects. */

export type { Client } from './client.js';
export { connectClient, connectCopyingClient } from './client.js';
