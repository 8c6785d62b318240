/** `kvctl import` of a text into a fake bucket, for tests of file formats. */
import { FakeClient, kvctl } from './fake-client.js';

type ImportSummaryJson = {
  readonly read: number;
  readonly stored: number;
  readonly replaced: number;
  readonly putAside: number;
  readonly leftOut: Readonly<Record<string, number>>;
  readonly imported: number;
  readonly present?: number;
  readonly expired?: number;
};

/** The chunk size in which a file is read. */
const chunkBytes = 64 * 1024;

export async function runImport(
  text: string | Buffer,
  args: readonly string[] = [],
  { client = new FakeClient() } = {},
) {
  const bytes = Buffer.from(text);
  const input = Array.from({ length: Math.ceil(bytes.length / chunkBytes) }, (_, at) =>
    bytes.subarray(at * chunkBytes, (at + 1) * chunkBytes),
  );
  const { code, out, err } = await kvctl(['import', '-o', 'json', ...args], { client, input });
  const entries = [...client.entries].map(([key, { value }]) => [
    Buffer.from(key, 'latin1').toString(),
    value.toString(),
  ]);
  const summary = code === 0 || code === 8 ? (JSON.parse(out.toString()) as ImportSummaryJson) : undefined;
  // The error is JSON too; tests match its message.
  const errorMessage = err.replace(/^\{$.*?^\}$/ms, (text) => (JSON.parse(text) as { error: Error }).error.message);
  return { code, err: errorMessage, summary, stored: Object.fromEntries(entries) as Record<string, string> };
}
