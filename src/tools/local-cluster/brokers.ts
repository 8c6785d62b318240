/** Starts the nats-servers of a local cluster, and waits until they accept connections. */
import { mkdirSync, readdirSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { pause, pollUntil, RingraftError } from '../../base/index.js';
import type { BrokerPlan } from './broker-cluster.js';
import { logPathOf, logTail } from './paths.js';
import { acceptsConnections } from './ports.js';
import { type LocalProcesses, type LocalSystem, startCommand } from './processes.js';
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
    const brokerProcess = startCommand(processes, broker.command, logPathOf(stateDirectory, broker.name));
    const index = state.brokers.findIndex(({ name }) => name === broker.name);
    const startedBroker = { ...broker, ...brokerProcess };
    return {
      ...state,
      brokers: index < 0 ? [...state.brokers, startedBroker] : state.brokers.with(index, startedBroker),
    };
  });
}

const portsDirectoryOf = (stateDirectory: string, name: string): string =>
  join(stateDirectory, 'brokers', `${name}.ports`);

/** Makes the broker write a file into an empty directory of its own as soon as it listens. */
export function withPortsFile(stateDirectory: string, broker: BrokerPlan): BrokerPlan {
  const directory = portsDirectoryOf(stateDirectory, broker.name);
  rmSync(directory, { recursive: true, force: true });
  mkdirSync(directory, { recursive: true });
  return { ...broker, command: [...broker.command, '--ports_file_dir', directory] };
}

/**
 * Waits for the file of `withPortsFile`. Returns false if the broker has exited. A test connection would not prove that
 * it listens, because another server may have taken the port since it was found free.
 */
export async function waitUntilOwnsPort(
  stateDirectory: string,
  broker: LocalBroker,
  { processes, clock }: LocalSystem,
): Promise<boolean> {
  const directory = portsDirectoryOf(stateDirectory, broker.name);
  const hasOutcome = (): boolean => !processes.isRunning(broker) || readdirSync(directory).length > 0;
  await pollUntil(hasOutcome, { clock, intervalMs: acceptPollMs, timeoutMs: acceptTimeoutMs });
  // A server that is too slow to write the file, but still runs at the deadline, has its port too.
  return processes.isRunning(broker);
}

/** Rejects with UNREACHABLE and the end of the broker's log if it does not listen in time. */
export async function waitUntilAccepting(
  stateDirectory: string,
  broker: LocalBroker,
  { processes, clock }: LocalSystem,
): Promise<void> {
  const { hostname, port } = new URL(broker.url);
  const deadlineMs = clock.nowMs() + acceptTimeoutMs;
  while (!(await acceptsConnections(hostname, Number(port)))) {
    if (!processes.isRunning(broker) || clock.nowMs() > deadlineMs) {
      const tail = logTail(logPathOf(stateDirectory, broker.name));
      throw new RingraftError('UNREACHABLE', `${broker.name} did not start. The end of its log:\n${tail}`);
    }
    await pause(clock, acceptPollMs);
  }
}
