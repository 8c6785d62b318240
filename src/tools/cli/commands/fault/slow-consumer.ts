/** kvctl fault slow-consumer: a node that does not take what it is sent. */
import type { Command } from '../../frame/command.js';
import { ofNode } from '../../parts/fault-injection.js';

export const slowConsumer: Command = ofNode(
  'slow-consumer',
  'Stall what a node is sent, until its nats-server drops it',
  ['n1', 'while something writes'],
);
