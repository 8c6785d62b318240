/** The HTTP client with which pages send queries and commands to the console server. */
import type { BucketDetail, BucketSizeView, LeaseKeys, LeaseList } from '../../messages/buckets.js';
import type {
  KeyPage,
  KeyState,
  KeyVersionRow,
  SearchResultPage,
  TreePage,
  WriteOutcome,
} from '../../messages/keys.js';
import type { MirrorSummary, SlowOperationList } from '../../messages/monitoring.js';
import type { ConsoleCommandFields, ConsoleQueryFields } from '../../messages/requests.js';

type ErrorResponse = {
  readonly code: string;
  readonly message: string;
  readonly happened: 'no' | 'unknown';
  readonly fields: Readonly<Record<string, unknown>>;
};

/** An error response from the console, or from the cluster behind it. */
export class ConsoleApiError extends Error {
  constructor(readonly told: ErrorResponse) {
    super(told.happened === 'unknown' ? `${told.message}. It may have happened, or may yet.` : told.message);
  }

  get code(): string {
    return this.told.code;
  }
}

export type Responses = {
  readonly keys: KeyPage;
  readonly tree: TreePage;
  readonly search: SearchResultPage;
  readonly find: SearchResultPage;
  readonly value: KeyState;
  readonly versions: readonly KeyVersionRow[];
  readonly bucket: BucketDetail;
  readonly size: BucketSizeView;
  readonly leases: LeaseList;
  readonly lease: LeaseKeys;
  readonly mirrors: readonly MirrorSummary[];
  readonly slow: SlowOperationList;
};
type ConsoleCommandResult<Path> = Path extends 'write'
  ? WriteOutcome
  : Path extends 'configure-bucket'
    ? Pick<BucketDetail, 'settings'>
    : unknown;

export function queryUrlOf<Path extends keyof ConsoleQueryFields>(
  path: Path,
  fields: ConsoleQueryFields[Path],
): string {
  const presentFields = Object.entries(fields as object).filter(
    (field): field is [string, string] => field[1] !== undefined,
  );
  return `${path}?${new URLSearchParams(presentFields)}`;
}

export const consoleGoneMessage = 'kvctl ui is not responding. Start it again, and open the address that it prints';

async function acceptedResponse(pendingResponse: Promise<Response>): Promise<Response> {
  const response = await pendingResponse.catch((error: unknown) => {
    throw error instanceof DOMException ? error : new Error(consoleGoneMessage);
  });
  if (response.ok) return response;
  // This page was served under its token, so only a later process on the same port can refuse it.
  if (response.status === 403)
    throw new Error('kvctl ui was restarted and has a new token. Open the address that it printed');
  const { error } = await response.json();
  throw new ConsoleApiError(error);
}

const parseResponse = async <T>(pendingResponse: Promise<Response>): Promise<T> =>
  (await acceptedResponse(pendingResponse)).json();

/** Finds out why an event stream has ended, which `EventSource` does not tell. */
export const causeOfLostStream = (): Promise<string> =>
  acceptedResponse(fetch('icon.svg')).then(() => 'the connection to kvctl ui was interrupted', messageOf);

export const sendQuery = <Path extends keyof Responses>(
  path: Path,
  fields: ConsoleQueryFields[Path],
  signal: AbortSignal | null = null,
): Promise<Responses[Path]> => parseResponse(fetch(queryUrlOf(path, fields), { signal }));

export const sendCommand = <Path extends keyof ConsoleCommandFields>(
  path: Path,
  fields: ConsoleCommandFields[Path],
): Promise<ConsoleCommandResult<Path>> =>
  parseResponse(
    fetch(path, { method: 'POST', headers: { 'content-type': 'application/json' }, body: JSON.stringify(fields) }),
  );

export const messageOf = (error: unknown): string => (error instanceof Error ? error.message : String(error));

export const isApiError = (error: unknown, code: string): error is ConsoleApiError =>
  error instanceof ConsoleApiError && error.code === code;

const retryDelayMs = 2000;
const nonRetryableCodes = ['BAD_REQUEST', 'NOT_FOUND', 'TOO_LARGE', 'DENIED'];

/** Resolves after the delay, but not while the page is hidden, unless the signal is aborted. */
export async function delayUntilVisible(delayMs: number, signal: AbortSignal): Promise<void> {
  do await new Promise((resolve) => setTimeout(resolve, delayMs));
  while (document.hidden && !signal.aborted);
}

/**
 * Repeats a read until it succeeds, so that a view recovers from an outage by itself. Each failure is reported.
 * Resolves with undefined if the failure is final or the signal is aborted.
 */
export async function retryRead<Result>(
  read: () => Promise<Result>,
  signal: AbortSignal,
  onFailure: (message: string, error: unknown) => void,
): Promise<Result | undefined> {
  while (!signal.aborted) {
    try {
      const result = await read();
      return signal.aborted ? undefined : result;
    } catch (error) {
      if (signal.aborted) break;
      onFailure(error instanceof ConsoleApiError ? error.told.message : messageOf(error), error);
      if (nonRetryableCodes.some((code) => isApiError(error, code))) break;
    }
    await delayUntilVisible(retryDelayMs, signal);
  }
  return undefined;
}
