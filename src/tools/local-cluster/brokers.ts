/** Starts the nats-servers of a local cluster, and waits until they accept connections. */
import { readFileSync, statSync } from 'node:fs';
import { pause, RingraftError } from '../../base/index.js';
import { logPathOf, logTail } from './paths.js';
import { accepts } from './ports.js';
import { type LocalPorts, type LocalProcesses, startCommand } from './processes.js';
import { changeState, type LocalBroker, type LocalState } from './state.js';

const acceptTimeoutMs = 10_000;

const acceptPollMs = 20;

/** Starts or restarts a broker and records it, unless another command has started it meanwhile. */
export function startBroker(
  stateDirectory: string,
  broker: Omit<LocalBroker, 'pid' | 'startTime'>,
  processes: LocalProcesses,
): LocalState {
  return changeState(stateDirectory, (state) => {
    if (state.brokers.some((other) => other.name === broker.name && processes.isRunning(other))) return state;
    const started = startCommand(processes, broker.command, logPathOf(stateDirectory, broker.name));
    const at = state.brokers.findIndex(({ name }) => name === broker.name);
    const next = { ...broker, ...started };
    return { ...state, brokers: at < 0 ? [...state.brokers, next] : state.brokers.with(at, next) };
  });
}

export const logSizeOf = (stateDirectory: string, name: string): number =>
  statSync(logPathOf(stateDirectory, name), { throwIfNoEntry: false })?.size ?? 0;

/**
 * Waits until a broker's log, from `logOffset` on, says that it listens. Returns false if the broker has exited. A test
 * connection would not prove this, because another server may have taken the port since it was found free.
 */
export async function untilOwnsPort(
  stateDirectory: string,
  broker: LocalBroker,
  logOffset: number,
  { processes, clock }: LocalPorts,
): Promise<boolean> {
  const path = logPathOf(stateDirectory, broker.name);
  const deadlineMs = clock.nowMs() + acceptTimeoutMs;
  // A server that logs elsewhere still runs at the deadline, which it would not without its port.
  while (processes.isRunning(broker)) {
    if (clock.nowMs() > deadlineMs || readFileSync(path).includes('Listening for client connections', logOffset))
      return true;
    await pause(clock, acceptPollMs);
  }
  return false;
}

/** Rejects with UNREACHABLE and the end of the broker's log if it does not listen in time. */
export async function untilAccepts(
  stateDirectory: string,
  broker: LocalBroker,
  { processes, clock }: LocalPorts,
): Promise<void> {
  const { hostname, port } = new URL(broker.url);
  const deadlineMs = clock.nowMs() + acceptTimeoutMs;
  while (!(await accepts(hostname, Number(port)))) {
    if (!processes.isRunning(broker) || clock.nowMs() > deadlineMs) {
      const tail = logTail(logPathOf(stateDirectory, broker.name));
      throw new RingraftError('UNREACHABLE', `${broker.name} did not start. The end of its log:\n${tail}`);
    }
    await pause(clock, acceptPollMs);
  }
}
