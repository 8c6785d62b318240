/** Questions and orders to the console. */

type ToldError = {
  readonly code: string;
  readonly message: string;
  readonly happened: 'no' | 'unknown';
  readonly fields: Readonly<Record<string, unknown>>;
};

/** What the cluster, or the console, does not do. */
export class Refused extends Error {
  constructor(readonly told: ToldError) {
    super(told.happened === 'unknown' ? `${told.message}. It may have happened, or may yet.` : told.message);
  }

  get code(): string {
    return this.told.code;
  }
}

export type Fields = Readonly<Record<string, string | undefined>>;

export function pathOf(path: string, fields: Fields): string {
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

export const ask = <T>(path: string, fields: Fields = {}, signal: AbortSignal | null = null): Promise<T> =>
  answerOf(fetch(pathOf(path, fields), { signal }));

export const order = <T>(path: string, fields: object): Promise<T> =>
  answerOf(
    fetch(path, { method: 'POST', headers: { 'content-type': 'application/json' }, body: JSON.stringify(fields) }),
  );

export const messageOf = (error: unknown): string => (error instanceof Error ? error.message : String(error));
