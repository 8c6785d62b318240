// Generates the TypeScript readers and writers of the messages on the hot path from the .proto files; build-proto.mjs runs it.
// Unlike the code of protobufjs, they write each byte once into a buffer of the exact size, and decode to plain objects of one shape.
//
// For a root message X, which has the tag @codec, it emits:
//
//   writeX(message, writerFor)  Computes the size, then fills and returns the writer from `writerFor(size)`.
//   readX(payload)              Decodes the payload, or throws BAD_REQUEST.
//
// For X and every message in it, it also emits `blankX()`, which returns the default values.
import { generatedNotice, typeImportsOf, typeOf, valueTypeOf } from './generate-types.mjs';
import { has, isMessage, nameOf, propertiesOf, tagOf } from './proto-schema.mjs';

/** `read` names a method of WireReader. `write` is the prefix of WireWriter's `...Field` and of the function `...FieldBytes`. */
const scalars = {
  uint32: { wireType: 0, blank: '0', read: 'uint32', write: 'number' },
  uint64: { wireType: 0, blank: '0', read: 'uint64', write: 'number' },
  enum: { wireType: 0, blank: '0', read: 'int32', write: 'number' },
  bool: { wireType: 0, blank: 'false', read: 'flag', write: 'flag' },
  double: { wireType: 1, blank: '0', read: 'double', write: 'double' },
  bytes: { wireType: 2, blank: 'emptyBytes', read: 'bytesView', write: 'bytes' },
  string: { wireType: 2, blank: "''", read: 'text', write: 'text' },
  latin1: { wireType: 2, blank: "''", read: 'latin1', write: 'latin1' },
};

/** The reader's plain number or string takes on the field's branded id or enum. */
const asValueOf = (field, code) =>
  has(field, 'type') || field.resolvedType ? `${code} as ${valueTypeOf(field)}` : code;

/** Opens a loop. It is indexed, because `for...of` allocates for each item when it sees lists of several kinds. */
const forEachItem = (list) => `for (let at = 0; at < ${list}.length; at++) { const item = ${list}[at]!;`;

const unsupported = (field) => new Error(`the generated codecs do not support the type of ${field.fullName}`);

// Each of the next three functions returns the code for one kind of field. In that code the field is a local variable.
//
//   blank        Its default value. Without one, the property exists only where the condition `isPresent` holds.
//   size, write  The statements of the writer's two passes.
//   read         The statement for each of its tags.
//   decoded      The value of the property after reading, for a variable that starts as undefined instead of `blank`.

/** The size functions count one byte for the tag. */
const addSize = ({ id }, bytes) => `size += ${id > 15 ? '1 + ' : ''}${bytes};`;

const readNested = (statement) => `{ const outer = reader.enterMessage(); ${statement}; reader.leaveMessage(outer); }`;

function scalarCode(field) {
  const name = nameOf(field);
  const kind = field.resolvedType ? 'enum' : field.type;
  const scalar = scalars[has(field, 'latin1') ? 'latin1' : kind];
  const isOptional = field.options?.proto3_optional === true;
  const isSparse = has(field, 'sparse');
  if (scalar === undefined || (isOptional && (kind !== 'double' || !isSparse))) throw unsupported(field);
  const { wireType } = scalar;
  const blank = asValueOf(field, scalar.blank);
  const tag = field.id * 8 + wireType;
  const read = { [tag]: `${name} = ${asValueOf(field, `reader.${scalar.read}()`)};` };
  if (isOptional) {
    const isPresent = `${name} !== undefined`;
    const write = `if (${isPresent}) output.presentDoubleField(${tag}, ${name});`;
    return { isPresent, size: `if (${isPresent}) ${addSize(field, 9)}`, write, read };
  }
  const isPresent = [name, `!Object.is(${name}, 0)`, `${name}${isSparse ? '?' : ''}.length`][wireType];
  // WireWriter omits default values by itself. Testing first keeps V8 from spending its inlining budget on unused fields.
  const size = `if (${isPresent}) ${addSize(field, `${scalar.write}FieldBytes(${name})`)}`;
  const write = `if (${isPresent}) output.${has(field, 'uncopied') ? 'data' : scalar.write}Field(${tag}, ${name});`;
  return { ...(isSparse ? { isPresent } : { blank }), size, write, read };
}

/** A nested message that occurs twice is merged, as protobuf requires. */
function messageCode(field) {
  const name = nameOf(field);
  const inner = field.resolvedType.name;
  const tag = field.id * 8 + 2;
  return {
    blank: has(field, 'required') ? `blank${inner}()` : 'null',
    size: `if (${name}) ${addSize(field, `lengthFieldBytes(sizeOf${inner}(${name}))`)}`,
    write: `if (${name}) { output.lengthField(${tag}, sizeOf${inner}(${name})); write${inner}(output, ${name}); }`,
    read: { [tag]: readNested(`${name} = read${inner}(reader, ${name} ?? undefined)`) },
  };
}

function listCode(field, isRoot) {
  const name = nameOf(field);
  const tag = field.id * 8 + 2;
  if (field.type === 'uint32') {
    const read = `reader.uint32s(tag, ${name} as ${valueTypeOf(field)}[]);`;
    const size = `if (${name}.length) ${addSize(field, `packedFieldBytes(${name})`)}`;
    const write = `output.packedField(${tag}, ${name});`;
    return { blank: '[]', size, write, read: { [tag - 2]: read, [tag]: read } };
  }
  const list = (sizeItem, writeItem, readItem) => ({
    blank: 'noItems',
    decoded: `${name} ?? ${has(field.parent, 'shared') ? 'noItems' : '[]'}`,
    size: `${forEachItem(name)} ${addSize(field, `lengthFieldBytes(${sizeItem})`)} }`,
    write: `${forEachItem(name)} ${writeItem} }`,
    read: { [tag]: readItem },
  });
  // Most lists have at most one item, and a push onto an empty array would allocate space for 17.
  const push = `if (${name}?.length) (${name} as unknown[]).push(item); else ${name} = [item]`;
  const append = (item) => `const item = ${item}; ${push}`;
  if (field.type === 'bytes') {
    const write = `output.lengthField(${tag}, item.length); output.append(item);`;
    return list('item.length', write, `{ ${append('reader.bytesView()')}; }`);
  }
  if (!isMessage(field.resolvedType)) throw unsupported(field);
  const inner = field.resolvedType.name;
  const isConverted = has(field, 'converted');
  const fields = isConverted ? 'fieldsOf(item)' : 'item';
  const size = `sizeOf${inner}(${fields})`;
  const read = `read${inner}(reader)`;
  const code = list(
    isRoot ? `itemSizes[sized++] = ${size}` : size,
    `output.lengthField(${tag}, ${isRoot ? 'itemSizes[written++]!' : size}); write${inner}(output, ${fields});`,
    readNested(isConverted ? `const item = itemOf(${read}); if (item !== undefined) { ${push}; }` : append(read)),
  );
  return isConverted ? { ...code, convertedType: nameOf(field.resolvedType) } : code;
}

function fieldCode(field, isRoot) {
  if (field.repeated) return listCode(field, isRoot);
  return isMessage(field.resolvedType) ? messageCode(field) : scalarCode(field);
}

const lines = (list, line) => list.map(line).join('\n');

/** The type parameter and the further arguments of a root that has a converted list. */
function conversionOf(fields) {
  const type = fields.find(({ convertedType }) => convertedType)?.convertedType;
  if (type === undefined) return { generic: '', fieldsOf: '', itemOf: '' };
  const itemOf = `, itemOf: (fields: ${type}) => Item | undefined`;
  return { generic: '<Item>', fieldsOf: `, fieldsOf: (item: Item) => ${type}`, itemOf };
}

function writerCode(message, fields, isRoot) {
  const { name } = message;
  const isPartial = has(message, 'partial');
  const { generic, fieldsOf } = conversionOf(fields);
  const locals = fields.map((field) =>
    isPartial || field.isOmissible ? `${field.name} = ${field.blank}` : field.name,
  );
  const type = `${nameOf(message)}${generic}`;
  const parameter = `{ ${locals.join(', ')} }: ${isPartial ? `Partial<${type}>` : type}`;
  const sizePass = `let size = 0;\n${lines(fields, ({ size }) => size)}`;
  const writePass = lines(fields, ({ write }) => write);
  if (!isRoot) {
    return `function sizeOf${name}(${parameter}): number {\n${sizePass}\nreturn size;\n}
function write${name}(output: WireWriter, ${parameter}): void {\n${writePass}\n}`;
  }
  return `export function write${name}${generic}(${parameter}, writerFor: (size: number) => WireWriter${fieldsOf}): WireWriter {
${sizePass.includes('itemSizes') ? 'let sized = 0, written = 0;' : ''}
${sizePass}
const output = writerFor(size);
${writePass}
return output;
}`;
}

/** `depth` is the message's nesting depth, which counts towards the limit for groups in unknown fields. */
function readerCode(message, properties, depth, isMerged) {
  const { name } = message;
  const always = properties.filter(({ blank }) => blank);
  const sometimes = properties.filter(({ blank }) => !blank);
  const cases = properties.flatMap(({ read = {} }) => Object.entries(read)).sort(([one], [other]) => one - other);
  const locals = properties.map(
    (it) => `${it.name}: ${it.type}${it.blank && !it.decoded ? ` = ${it.blank}` : ' | undefined'}`,
  );
  const source = depth === 0 ? 'payload: Buffer' : 'reader: WireReader';
  const before = `{ ${properties.map((it) => it.name).join(', ')} } = blank${name}()`;
  const { generic, itemOf } = conversionOf(properties);
  const type = `${nameOf(message)}${generic}`;
  const isReused = has(message, 'reused');
  const result = isReused
    ? `const read = reused${name};\n${lines(always, (it) => `read.${it.name} = ${it.decoded ?? it.name};`)}`
    : `const read: Mutable<${type}> = { ${always.map((it) => (it.decoded ? `${it.name}: ${it.decoded}` : it.name)).join(', ')} };`;
  return `${isReused ? `const reused${name} = blank${name}();` : ''}
export function read${name}${generic}(${source}${isMerged ? `, ${before}` : ''}${itemOf}): ${type} {
${depth === 0 ? `const reader = new WireReader(payload, '${tagOf(message, 'codec')}');` : ''}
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

function codec(message, depth, isMerged) {
  const properties = propertiesOf(message).map((field) => ({
    name: nameOf(field),
    id: field.id,
    type: typeOf(field),
    isOmissible: has(field, 'omissible'),
    isWritten: !field.isUnsent && !has(field, 'unwritten'),
    ...(field.isUnsent ? { blank: '0' } : fieldCode(field, depth === 0)),
  }));
  const blanks = properties.filter(({ blank }) => blank).map((it) => `${it.name}: ${it.blank}`);
  const written = properties.filter(({ isWritten }) => isWritten).sort((one, other) => one.id - other.id);
  return `
export const blank${message.name} = (): ${nameOf(message)} => ({ ${blanks.join(', ')} });
${writerCode(message, written, depth === 0)}
${readerCode(message, properties, depth, isMerged)}
`;
}

/** The source of generated/codecs.ts. */
export function generateCodecs(declarations) {
  const depths = new Map();
  const merged = new Set();
  const visit = (message, depth) => {
    if ((depths.get(message) ?? depth) !== depth) throw new Error(`${message.name} occurs at two nesting depths`);
    depths.set(message, depth);
    for (const { resolvedType, repeated } of message.fieldsArray) {
      if (!isMessage(resolvedType)) continue;
      if (!repeated) merged.add(resolvedType);
      visit(resolvedType, depth + 1);
    }
  };
  for (const message of declarations) if (has(message, 'codec')) visit(message, 0);
  const code = [...depths].map(([message, depth]) => codec(message, depth, merged.has(message))).join('');
  const imports = typeImportsOf(code, declarations);
  return `${generatedNotice}
import { emptyBytes } from '../../../base/index.js';
import { WireReader } from '../wire-reader.js';
import { ${[...new Set(code.match(/\w+FieldBytes/g))].join(', ')}, type WireWriter } from '../wire-writer.js';
${imports.ids}${imports.messages}
type Mutable<Message> = { -readonly [Name in keyof Message]: Message[Name] };

const noItems: never[] = [];
// Carries the sizes of a root's list items from its size pass to its write pass. Writers are never re-entered.
const itemSizes: number[] = [];
${code}`;
}
