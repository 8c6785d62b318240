/** The HTTP client with which pages send queries and commands to the console server. */
import type { KeyPage, KeyValue, KeyVersion } from '../messages/keys.js';
import type { AdminCommands, Queries } from '../messages/requests.js';

type ErrorResponse = {
  readonly code: string;
  readonly message: string;
  readonly happened: 'no' | 'unknown';
  readonly fields: Readonly<Record<string, unknown>>;
};

/** An error response from the console, or from the cluster behind it. */
export class Refused extends Error {
  constructor(readonly told: ErrorResponse) {
    super(told.happened === 'unknown' ? `${told.message}. It may have happened, or may yet.` : told.message);
  }

  get code(): string {
    return this.told.code;
  }
}

type Responses = { readonly keys: KeyPage; readonly value: KeyValue; readonly versions: readonly KeyVersion[] };
/** The response to a write includes the key's id. */
type Outcome<Path> = Path extends 'put' | 'put-back' | 'merge' ? { readonly id: string } : unknown;

export function pathOf<Path extends keyof Queries>(path: Path, fields: Queries[Path] & object): string {
  const given = Object.entries(fields).filter((field): field is [string, string] => field[1] !== undefined);
  return `${path}?${new URLSearchParams(given)}`;
}

async function answerOf<T>(asked: Promise<Response>): Promise<T> {
  const response = await asked.catch((error: unknown) => {
    if (error instanceof DOMException) throw error;
    throw new Error('kvctl ui does not answer: has it ended?');
  });
  if (response.ok) return response.json();
  const { error } = await response.json();
  throw new Refused(error);
}

export const ask = <Path extends keyof Responses>(
  path: Path,
  fields: Queries[Path],
  signal: AbortSignal | null = null,
): Promise<Responses[Path]> => answerOf(fetch(pathOf(path, fields), { signal }));

export const order = <Path extends keyof AdminCommands>(
  path: Path,
  fields: AdminCommands[Path],
): Promise<Outcome<Path>> =>
  answerOf(
    fetch(path, { method: 'POST', headers: { 'content-type': 'application/json' }, body: JSON.stringify(fields) }),
  );

export const messageOf = (error: unknown): string => (error instanceof Error ? error.message : String(error));
