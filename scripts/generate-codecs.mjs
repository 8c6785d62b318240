// Generates the TypeScript readers and writers of the messages on the hot path from the .proto files; build-proto.mjs runs it.
// Unlike the code of protobufjs, they write each byte once into a buffer of the exact size, and decode to plain objects of one shape.
//
// For a root message X it emits:
//
//   writeX(message, writerFor)  Computes the size, then fills and returns the writer from `writerFor(size)`.
//   readX(payload)              Decodes the payload, or throws BAD_REQUEST.
//
// For X and every message in it, it also emits the type `XFields` and `blankX()`, which returns the default values.
import protobuf from 'protobufjs';

/** The outermost messages, each with the name that its decoding errors use. */
const roots = {
  OperationBatch: 'batch of operations',
  ResultBatch: 'batch of results',
  CommandBatch: 'batch of commands',
  TransactionStep: 'step of a transaction',
  TransactionAnswer: 'answer to a transaction',
  MergeFacts: 'result of a leaderless bucket',
  Envelope: 'envelope',
  TermCheckRequest: 'term check',
  TermCheckAnswer: 'answer to a term check',
};

/**
 * Where the objects in memory differ from the schema. Each option lists the fields that it applies to, or is `true` for all.
 *
 *   omissible  The writer takes `undefined` as the default value.
 *   sparse     Omissible, and the reader leaves the property out if it has the default value.
 *   required   A nested message that is always present, instead of `null` when absent.
 *   shared     An empty list is one shared array, which the caller must not change.
 *   latin1     Bytes are a string with one character per byte.
 *   uncopied   Large bytes become a piece of their own (`WireWriter.dataField`).
 *   unwritten  The writer ignores the field, because the caller appends it.
 *   ignored    The field is neither written nor read, because the caller does both.
 *   converted  A root's list holds the caller's own items. The writer takes `fieldsOf(item)`, and the reader `itemOf(fields)`, which
 *              skips an item by returning undefined.
 *
 * `properties` orders the properties like the objects that other code builds, so that V8 sees one shape. A name that is not in the
 * schema is a number that the caller sets. With `isReused` the reader returns the same object each time, which saves an allocation
 * for each converted item.
 */
const options = {
  OperationBatch: { latin1: ['clientId'], omissible: ['notAfterMs', 'mapBranches'] },
  Operation: { sparse: ['lease', 'trace', 'stamp', 'callSequence', 'writer', 'predecessor', 'ackedBelow'] },
  OperationResult: { sparse: ['reason'] },
  ResultBatch: { omissible: ['wallMs'] },
  CommandBatch: {
    sparse: ['failoverNumber'],
    unwritten: ['failoverNumber'],
    properties: ['timeStampMs', 'featureLevel', 'sessions', 'commands'],
  },
  SessionReference: { latin1: ['clientId'] },
  Command: { sparse: ['lease', 'fullBuckets', 'stamp', 'callSequence', 'writer', 'predecessor'] },
  TransactionStep: { omissible: true, sparse: ['thenDigest', 'elseDigest'], shared: true },
  TransactionAnswer: { omissible: true, sparse: ['digest'], shared: true },
  TransactionComparison: { omissible: ['isNeeded'] },
  TransactionOperation: { omissible: ['isUnique', 'checkedIndexes'] },
  Envelope: { shared: true, ignored: ['checksum'], converted: ['messages'] },
  RaftMessage: { shared: true, isReused: true },
  LogEntry: { uncopied: ['data'], properties: ['term', 'index', 'type', 'data'] },
  RaftSnapshot: { required: ['configuration'] },
};

/** `read` names a method of WireReader. `write` is the prefix of WireWriter's `...Field` and of the function `...FieldBytes`. */
const scalars = {
  uint32: { wireType: 0, type: 'number', blank: '0', read: 'uint32', write: 'number' },
  uint64: { wireType: 0, type: 'number', blank: '0', read: 'uint64', write: 'number' },
  enum: { wireType: 0, type: 'number', blank: '0', read: 'int32', write: 'number' },
  bool: { wireType: 0, type: 'boolean', blank: 'false', read: 'flag', write: 'flag' },
  double: { wireType: 1, type: 'number', blank: '0', read: 'double', write: 'double' },
  bytes: { wireType: 2, type: 'Buffer', blank: 'emptyBytes', read: 'bytesView', write: 'bytes' },
  string: { wireType: 2, type: 'string', blank: "''", read: 'text', write: 'text' },
  latin1: { wireType: 2, type: 'string', blank: "''", read: 'latin1', write: 'latin1' },
};

/** Each `bool` of Operation is a write flag (src/protocol/wire/write-flags.ts), which is sparse in every message. */
const isWriteFlag = ({ root, name }) => root.lookupType('Operation').fields[name]?.type === 'bool';

const has = (field, option) => {
  if (option === 'sparse' && isWriteFlag(field)) return true;
  const fields = options[field.parent.name]?.[option];
  return fields === true || fields?.includes(field.name) === true;
};

/** Opens a loop. It is indexed, because `for...of` allocates for each item when it sees lists of several kinds. */
const forEachItem = (list) => `for (let at = 0; at < ${list}.length; at++) { const item = ${list}[at]!;`;

const unsupported = (field) => new Error(`the generated codecs do not support the type of ${field.fullName}`);

// Each of the next three functions returns the code for one kind of field. In that code the field is a local variable.
//
//   type         Its TypeScript type.
//   blank        Its default value. Without one, the property exists only where the condition `isPresent` holds.
//   size, write  The statements of the writer's two passes.
//   read         The statement for each of its tags.
//   decoded      The value of the property after reading, for a variable that starts as undefined instead of `blank`.

/** The size functions count one byte for the tag. */
const addSize = ({ id }, bytes) => `size += ${id > 15 ? '1 + ' : ''}${bytes};`;

const readNested = (statement) => `{ const outer = reader.enterMessage(); ${statement}; reader.leaveMessage(outer); }`;

function scalarCode(field) {
  const { name } = field;
  const kind = field.resolvedType ? 'enum' : field.type;
  const scalar = scalars[has(field, 'latin1') ? 'latin1' : kind];
  const isOptional = field.options?.proto3_optional === true;
  if (scalar === undefined || (isOptional && kind !== 'double')) throw unsupported(field);
  const { type, blank, wireType } = scalar;
  const tag = field.id * 8 + wireType;
  const read = { [tag]: `${name} = reader.${scalar.read}();` };
  if (isOptional) {
    const isPresent = `${name} !== undefined`;
    const write = `if (${isPresent}) output.presentDoubleField(${tag}, ${name});`;
    return { type, isPresent, size: `if (${isPresent}) ${addSize(field, 9)}`, write, read };
  }
  const isSparse = has(field, 'sparse');
  const isPresent = [name, `!Object.is(${name}, 0)`, `${name}${isSparse ? '?' : ''}.length`][wireType];
  // WireWriter omits default values by itself. Testing first keeps V8 from spending its inlining budget on unused fields.
  const size = `if (${isPresent}) ${addSize(field, `${scalar.write}FieldBytes(${name})`)}`;
  const write = `if (${isPresent}) output.${has(field, 'uncopied') ? 'data' : scalar.write}Field(${tag}, ${name});`;
  return { type, ...(isSparse ? { isPresent } : { blank }), size, write, read };
}

/** A nested message that occurs twice is merged, as protobuf requires. */
function messageCode(field) {
  const { name } = field;
  const inner = field.resolvedType.name;
  const tag = field.id * 8 + 2;
  const isRequired = has(field, 'required');
  return {
    type: `${inner}Fields${isRequired ? '' : ' | null'}`,
    blank: isRequired ? `blank${inner}()` : 'null',
    size: `if (${name}) ${addSize(field, `lengthFieldBytes(sizeOf${inner}(${name}))`)}`,
    write: `if (${name}) { output.lengthField(${tag}, sizeOf${inner}(${name})); write${inner}(output, ${name}); }`,
    read: { [tag]: readNested(`${name} = read${inner}(reader, ${name} ?? undefined)`) },
  };
}

function listCode(field, isRoot) {
  const { name } = field;
  const tag = field.id * 8 + 2;
  if (field.type === 'uint32') {
    const read = `reader.uint32s(tag, ${name} as number[]);`;
    const size = `if (${name}.length) ${addSize(field, `packedFieldBytes(${name})`)}`;
    const write = `output.packedField(${tag}, ${name});`;
    return { type: 'readonly number[]', blank: '[]', size, write, read: { [tag - 2]: read, [tag]: read } };
  }
  const list = (itemType, sizeItem, writeItem, readItem) => ({
    type: `readonly ${itemType}[]`,
    blank: 'noItems',
    decoded: `${name} ?? ${has(field, 'shared') ? 'noItems' : '[]'}`,
    size: `${forEachItem(name)} ${addSize(field, `lengthFieldBytes(${sizeItem})`)} }`,
    write: `${forEachItem(name)} ${writeItem} }`,
    read: { [tag]: readItem },
  });
  // Most lists have at most one item, and a push onto an empty array would allocate space for 17.
  const push = `if (${name}?.length) (${name} as unknown[]).push(item); else ${name} = [item]`;
  const append = (item) => `const item = ${item}; ${push}`;
  if (field.type === 'bytes') {
    const write = `output.lengthField(${tag}, item.length); output.append(item);`;
    return list('Buffer', 'item.length', write, `{ ${append('reader.bytesView()')}; }`);
  }
  if (!(field.resolvedType instanceof protobuf.Type)) throw unsupported(field);
  const inner = field.resolvedType.name;
  const isConverted = has(field, 'converted');
  const fields = isConverted ? 'fieldsOf(item)' : 'item';
  const size = `sizeOf${inner}(${fields})`;
  const read = `read${inner}(reader)`;
  const code = list(
    isConverted ? 'Item' : `${inner}Fields`,
    isRoot ? `itemSizes[sized++] = ${size}` : size,
    `output.lengthField(${tag}, ${isRoot ? 'itemSizes[written++]!' : size}); write${inner}(output, ${fields});`,
    readNested(isConverted ? `const item = itemOf(${read}); if (item !== undefined) { ${push}; }` : append(read)),
  );
  return isConverted ? { ...code, convertedType: `${inner}Fields` } : code;
}

function fieldCode(field, isRoot) {
  if (field.repeated) return listCode(field, isRoot);
  return field.resolvedType instanceof protobuf.Type ? messageCode(field) : scalarCode(field);
}

const lines = (list, line) => list.map(line).join('\n');

/** The type parameter and the further arguments of a root that has a converted list. */
function conversionOf(fields) {
  const type = fields.find(({ convertedType }) => convertedType)?.convertedType;
  if (type === undefined) return { generic: '', fieldsOf: '', itemOf: '' };
  const itemOf = `, itemOf: (fields: ${type}) => Item | undefined`;
  return { generic: '<Item>', fieldsOf: `, fieldsOf: (item: Item) => ${type}`, itemOf };
}

function writerCode(name, fields, isRoot) {
  const { generic, fieldsOf } = conversionOf(fields);
  const locals = fields.map((field) => (field.isOmissible ? `${field.name} = ${field.blank}` : field.name));
  const message = `{ ${locals.join(', ')} }: ${name}Fields${generic}`;
  const sizePass = `let size = 0;\n${lines(fields, ({ size }) => size)}`;
  const writePass = lines(fields, ({ write }) => write);
  if (!isRoot) {
    return `function sizeOf${name}(${message}): number {\n${sizePass}\nreturn size;\n}
function write${name}(output: WireWriter, ${message}): void {\n${writePass}\n}`;
  }
  return `export function write${name}${generic}(${message}, writerFor: (size: number) => WireWriter${fieldsOf}): WireWriter {
${sizePass.includes('itemSizes') ? 'let sized = 0, written = 0;' : ''}
${sizePass}
const output = writerFor(size);
${writePass}
return output;
}`;
}

/** `depth` is the message's nesting depth, which counts towards the limit for groups in unknown fields. */
function readerCode(name, properties, depth, isMerged) {
  const always = properties.filter(({ blank }) => blank);
  const sometimes = properties.filter(({ blank }) => !blank);
  const cases = properties.flatMap(({ read = {} }) => Object.entries(read)).sort(([one], [other]) => one - other);
  const locals = properties.map(
    (it) => `${it.name}: ${it.type}${it.blank && !it.decoded ? ` = ${it.blank}` : ' | undefined'}`,
  );
  const source = depth === 0 ? 'payload: Buffer' : 'reader: WireReader';
  const before = `{ ${properties.map((it) => it.name).join(', ')} } = blank${name}()`;
  const { generic, itemOf } = conversionOf(properties);
  const isReused = options[name]?.isReused === true;
  const result = isReused
    ? `const read = reused${name};\n${lines(always, (it) => `read.${it.name} = ${it.decoded ?? it.name};`)}`
    : `const read: ${name}Fields${generic} = { ${always.map((it) => (it.decoded ? `${it.name}: ${it.decoded}` : it.name)).join(', ')} };`;
  return `${isReused ? `const reused${name} = blank${name}();` : ''}
export function read${name}${generic}(${source}${isMerged ? `, ${before}` : ''}${itemOf}): ${name}Fields${generic} {
${depth === 0 ? `const reader = new WireReader(payload, '${roots[name]}');` : ''}
${isMerged ? '' : `let ${locals.join(', ')};`}
while (reader.hasMore) {
const tag = reader.tag();
switch (tag) {
${lines(cases, ([tag, statement]) => `case ${tag}: ${statement} break;`)}
default: reader.skip(tag, ${depth});
}
}
${result}
${lines(sometimes, (it) => `if (${it.isPresent}) read.${it.name} = ${it.name};`)}
return read;
}`;
}

function codec({ name, fieldsArray }, depth, isMerged) {
  const fields = fieldsArray
    .filter((field) => !has(field, 'ignored'))
    .toSorted((one, other) => one.id - other.id)
    .map((field) => ({
      name: field.name,
      isOmissible: has(field, 'omissible'),
      isWritten: !has(field, 'unwritten'),
      ...fieldCode(field, depth === 0),
    }));
  const order = options[name]?.properties ?? [];
  const unsent = (key) => ({ name: key, type: 'number', blank: '0' });
  const ordered = order.map((key) => fields.find((field) => field.name === key) ?? unsent(key));
  const properties = [...ordered, ...fields.filter((field) => !order.includes(field.name))];
  const types = properties.map((it) => `${it.name}${it.isOmissible || !it.blank ? '?' : ''}: ${it.type};`);
  const blanks = properties.filter(({ blank }) => blank).map((it) => `${it.name}: ${it.blank}`);
  const written = fields.filter(({ isWritten }) => isWritten);
  return `
export type ${name}Fields${conversionOf(fields).generic && '<Item = never>'} = { ${types.join(' ')} };
export const blank${name} = (): ${name}Fields => ({ ${blanks.join(', ')} });
${writerCode(name, written, depth === 0)}
${readerCode(name, properties, depth, isMerged)}
`;
}

/** The source of generated/codecs.ts for these .proto files. */
export function generateCodecs(paths) {
  const schema = protobuf.loadSync(paths).resolveAll();
  const depths = new Map();
  const merged = new Set();
  const visit = (message, depth) => {
    if ((depths.get(message) ?? depth) !== depth) throw new Error(`${message.name} occurs at two nesting depths`);
    depths.set(message, depth);
    for (const { resolvedType, repeated } of message.fieldsArray) {
      if (!(resolvedType instanceof protobuf.Type)) continue;
      if (!repeated) merged.add(resolvedType);
      visit(resolvedType, depth + 1);
    }
  };
  for (const name of Object.keys(roots)) visit(schema.lookupType(name), 0);
  const code = [...depths].map(([message, depth]) => codec(message, depth, merged.has(message))).join('');
  return `// Generated by scripts/generate-codecs.mjs from the .proto files. Do not edit.
import { emptyBytes } from '../../../base/index.js';
import { WireReader } from '../wire-reader.js';
import { ${[...new Set(code.match(/\w+FieldBytes/g))].join(', ')}, type WireWriter } from '../wire-writer.js';

const noItems: readonly never[] = [];
// Carries the sizes of a root's list items from its size pass to its write pass. Writers are never re-entered.
const itemSizes: number[] = [];
${code}`;
}
