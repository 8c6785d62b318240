/** kvctl fault slow-consumer: stalls delivery to a node until NATS disconnects it as a slow consumer. */
import type { CliCommand } from '../../frame/command.js';
import { nodeFaultCommand } from './fault-injection.js';

export const slowConsumer: CliCommand = nodeFaultCommand(
  'slow-consumer',
  'Make a node a NATS slow consumer: stall delivery until its nats-server disconnects it',
  ['n1', 'takes effect only under write load'],
);
