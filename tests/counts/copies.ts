/**
 * Counts copied bytes while `countCopies` runs. The process must call `installCopyCounts` before it loads the product,
 * because libraries keep references to the original functions.
 *
 * Not counted: loops that set one byte after another, and copies inside Node below these functions.
 */

export type CopyCounts = {
  /** Bytes to bytes: concat, copy, set, copyWithin, slice, and Buffer.from of bytes. */
  copied: number;
  copies: number;
  /** The number of buffers created, and their bytes. */
  buffers: number;
  bufferBytes: number;
  /** Bytes to strings and strings to bytes. */
  converted: number;
  conversions: number;
};

const counts: CopyCounts = { copied: 0, copies: 0, buffers: 0, bufferBytes: 0, converted: 0, conversions: 0 };
let isCounting = false;

function recordCopy(bytes: number): void {
  if (!isCounting) return;
  counts.copied += bytes;
  counts.copies++;
}

function recordBuffer(bytes: number): void {
  if (!isCounting) return;
  counts.buffers++;
  counts.bufferBytes += bytes;
}

function recordConversion(bytes: number): void {
  if (!isCounting) return;
  counts.converted += bytes;
  counts.conversions++;
}

/** Runs `work` without counting its copies, which are not the product's. */
export function uncounted<T>(work: () => T): T {
  const wasCounting = isCounting;
  isCounting = false;
  try {
    return work();
  } finally {
    isCounting = wasCounting;
  }
}

type Method = (this: unknown, ...args: never[]) => unknown;

/** Wraps a method of `owner`. `onCall` receives its arguments and its result. */
function wrapMethod(
  owner: object,
  name: string,
  onCall: (self: unknown, args: readonly unknown[], result: unknown) => void,
) {
  const original = Reflect.get(owner, name) as Method;
  const wrapped = function (this: unknown, ...args: never[]): unknown {
    // One function of Node may call other wrapped ones, and a copy must count only once.
    if (!isCounting) return original.apply(this, args);
    const result = uncounted(() => original.apply(this, args));
    onCall(this, args, result);
    return result;
  };
  Object.defineProperty(owner, name, { value: wrapped, configurable: true, writable: true });
}

const bytesIn = (value: unknown): number => (ArrayBuffer.isView(value) ? value.byteLength : 0);

/** Installs the counters for the rest of the process. */
export function installCopyCounts(): void {
  for (const name of ['alloc', 'allocUnsafe', 'allocUnsafeSlow']) {
    wrapMethod(Buffer, name, (_self, _args, buffer) => recordBuffer(bytesIn(buffer)));
  }
  wrapMethod(Buffer, 'concat', (_self, _args, buffer) => {
    recordBuffer(bytesIn(buffer));
    recordCopy(bytesIn(buffer));
  });
  wrapMethod(Buffer, 'from', (_self, [source], buffer) => {
    // From an ArrayBuffer this creates a view, not a copy.
    if (source instanceof ArrayBuffer || source instanceof SharedArrayBuffer) return;
    recordBuffer(bytesIn(buffer));
    if (typeof source === 'string') recordConversion(bytesIn(buffer));
    else recordCopy(bytesIn(buffer));
  });
  wrapMethod(Buffer.prototype, 'copy', (_self, _args, copied) => recordCopy(copied as number));
  wrapMethod(Uint8Array.prototype, 'set', (_self, [source]) => recordCopy(bytesIn(source) || (source as []).length));
  wrapMethod(Uint8Array.prototype, 'copyWithin', (_self, [, start, end]) =>
    recordCopy((end as number) - (start as number)),
  );
  wrapMethod(Uint8Array.prototype, 'slice', (_self, _args, buffer) => recordCopy(bytesIn(buffer)));
  wrapMethod(Buffer.prototype, 'toString', (_self, _args, text) => recordConversion((text as string).length));
  for (const name of ['utf8Slice', 'latin1Slice']) {
    wrapMethod(Buffer.prototype, name, (_self, _args, text) => recordConversion((text as string).length));
  }
  for (const name of ['write', 'utf8Write', 'latin1Write']) {
    wrapMethod(Buffer.prototype, name, (_self, _args, writtenBytes) => recordConversion(writtenBytes as number));
  }
}

/** What was copied while `work` ran. */
export async function countCopies(work: () => Promise<void>): Promise<CopyCounts> {
  const countsBefore = { ...counts };
  isCounting = true;
  try {
    await work();
  } finally {
    isCounting = false;
  }
  const differences = Object.entries(counts).map(([name, value]) => [
    name,
    value - countsBefore[name as keyof CopyCounts],
  ]);
  return Object.fromEntries(differences) as CopyCounts;
}
