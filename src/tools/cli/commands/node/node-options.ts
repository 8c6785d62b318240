/** The arguments and advice that the `kvctl node` commands share. */

import { parseNodeId } from '../../../../base/text/index.js';
import { operand, option } from '../../frame/arguments.js';
import { durationMs } from '../../options/parsers.js';

export const nodeOperand = operand('Node name', { parse: (text, label): string => parseNodeId(text, label) });

export const manualStopAdvice = "stop the node's process with SIGTERM";

export const manualStartAdvice = "start kvd on the node's machine";

export const waitTimeoutOption = (defaultTimeout: string) =>
  option('Maximum time to wait', { default: defaultTimeout, parse: durationMs });
