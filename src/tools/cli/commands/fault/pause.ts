/** kvctl fault pause: suspends a node with SIGSTOP. */
import type { CliCommand } from '../../frame/command.js';
import { nodeFaultCommand } from './fault-injection.js';

export const pause: CliCommand = nodeFaultCommand('pause', 'Suspend a node with SIGSTOP; healing resumes it', [
  'n2 --for 5s',
  'simulate a long garbage collection pause',
]);
