/** Describes the steps of a node restart and what each step waits for. */
import { assertNever } from '../../../../base/index.js';
import { notReadyText, stopBlockerText } from '../../../../protocol/health/index.js';
import type { NotRejoinedReason } from '../../../health/index.js';
import type { RestartStep } from '../../../local-cluster/index.js';

export function notRejoinedText(reason: NotRejoinedReason): string {
  if (reason.type !== 'notAlive') return notReadyText(reason);
  if (reason.liveness === 'left') {
    return 'it responds, but the manager has recorded it as stopped. If this persists, check for a second process with its name, and restart it';
  }
  return 'it responds, but the manager does not receive its heartbeats. If this persists, check its log and the network';
}

export function restartStepText(step: RestartStep): string {
  switch (step.type) {
    case 'needed':
      return stopBlockerText(step.reason);
    case 'notBack':
      return notRejoinedText(step.reason);
    case 'unanswered':
      return step.message;
    case 'stopping':
      return 'stopping';
    case 'starting':
      return 'starting';
    case 'leftStopping':
      return `still stopping. Start it again with \`kvctl node start ${step.node}\``;
    default:
      return assertNever(step);
  }
}
