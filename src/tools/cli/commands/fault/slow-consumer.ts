/** kvctl fault slow-consumer: stalls delivery to a node until NATS disconnects it as a slow consumer. */
import type { Command } from '../../frame/command.js';
import { ofNode } from '../../parts/fault-injection.js';

export const slowConsumer: Command = ofNode(
  'slow-consumer',
  'Stall what a node is sent, until its nats-server drops it',
  ['n1', 'while something writes'],
);
