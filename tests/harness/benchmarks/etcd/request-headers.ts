/**
 * Encodes the header block of a gRPC request (HPACK, RFC 7541), without Huffman coding. As in any HTTP/2 client, a
 * header that was already sent on the connection is sent as its index in the dynamic table.
 */
const staticPost = 0x83;
const staticHttp = 0x86;
const staticHttps = 0x87;
const firstDynamicIndex = 62;
/** Indexes of header names in the static table. */
const authorityIndex = 1;
const pathIndex = 4;
const contentTypeIndex = 31;

const encodeInteger = (prefixBits: number, flags: number, value: number): number[] => {
  const maxPrefixValue = 2 ** prefixBits - 1;
  if (value < maxPrefixValue) return [flags | value];
  const bytes = [flags | maxPrefixValue];
  let remainder = value - maxPrefixValue;
  for (; remainder >= 128; remainder = Math.floor(remainder / 128)) bytes.push((remainder % 128) | 128);
  return [...bytes, remainder];
};

const encodeString = (value: string): number[] => [
  ...encodeInteger(7, 0, Buffer.byteLength(value)),
  ...Buffer.from(value),
];

type Header = { readonly name: number | string; readonly value: string };

/** The HPACK encoder of one connection. Blocks must be sent in the order in which they were encoded. */
export class RequestHeaders {
  /** The dynamic table, newest last. With a handful of paths it never fills up. */
  private readonly dynamicTable: string[] = [];
  private readonly cachedBlocks = new Map<string, Buffer>();

  constructor(
    private readonly authority: string,
    private readonly hasTls = false,
  ) {}

  blockOf(path: string): Buffer {
    const cachedBlock = this.cachedBlocks.get(path);
    if (cachedBlock !== undefined) return cachedBlock;
    const headers: readonly Header[] = [
      { name: pathIndex, value: path },
      { name: authorityIndex, value: this.authority },
      { name: contentTypeIndex, value: 'application/grpc' },
      { name: 'te', value: 'trailers' },
    ];
    const previousTableSize = this.dynamicTable.length;
    const block = Buffer.from([
      staticPost,
      this.hasTls ? staticHttps : staticHttp,
      ...headers.flatMap((header) => this.encodeHeader(header)),
    ]);
    // A new table entry shifts the indexes of the older ones, which invalidates the cached blocks.
    if (this.dynamicTable.length > previousTableSize) this.cachedBlocks.clear();
    else this.cachedBlocks.set(path, block);
    return block;
  }

  private encodeHeader({ name, value }: Header): number[] {
    const key = `${name}:${value}`;
    const index = this.dynamicTable.indexOf(key);
    if (index >= 0) return encodeInteger(7, 0x80, firstDynamicIndex + this.dynamicTable.length - 1 - index);
    this.dynamicTable.push(key);
    return typeof name === 'number'
      ? [...encodeInteger(6, 0x40, name), ...encodeString(value)]
      : [0x40, ...encodeString(name), ...encodeString(value)];
  }
}
