// Reads the .proto files for generate-types.mjs and generate-codecs.mjs.
//
// A comment at the end of a declaration's line holds tags, which say how the objects in memory differ from the schema. They are
// comments instead of custom options, so that protoc accepts the files without further imports.
//
// On a message, an enum or a field:
//   @name(Name)     The name in TypeScript.
//
// On a message:
//   @codec(text)    It is on the hot path, and gets our own reader and writer. Decoding errors call it `text`.
//   @protobufjs     It gets an entry in `typedMessages`, which has the codecs of protobufjs.
//   @mutable        Its properties and lists are not `readonly`.
//   @partial        The writer takes any subset of the fields.
//   @shared         An empty list is one shared array, so its lists are always `readonly`.
//   @reused         The reader returns the same object each time, which saves an allocation for each converted item.
//   @properties(…)  Orders the properties like the objects that other code builds, so that V8 sees one shape. A name that is not
//                   in the schema is a number that the caller sets.
//
// On a field:
//   @type(Type)     A branded id of src/base, or an enum of the schema.
//   @omissible      The property may be left out, which means the default value.
//   @sparse         Omissible, and our reader leaves it out too, so that the many messages without it do not pay for it.
//   @required       A nested message that is always present, instead of `null` when absent.
//   @latin1         Bytes are a string with one character per byte, which can serve as a `Map` key.
//   @uncopied       Large bytes become a piece of their own (`WireWriter.dataField`).
//   @unwritten      The writer ignores the field, because the caller appends it.
//   @ignored        The field is neither written nor read, because the caller does both.
//   @converted      The list of a @codec message holds the caller's own items. The writer takes `fieldsOf(item)`, and the reader
//                   `itemOf(fields)`, which skips an item by returning undefined.
import { readFileSync } from 'node:fs';
import protobuf from 'protobufjs';

const knownTags = new Set([
  ...['name', 'codec', 'protobufjs', 'mutable', 'partial', 'shared', 'reused', 'properties'],
  ...['type', 'omissible', 'sparse', 'required', 'latin1', 'uncopied', 'unwritten', 'ignored', 'converted'],
]);

/** Rewrites the tags as options, which the parser attaches to their declarations. */
function withTagsAsOptions(source) {
  return source.replaceAll(/([{;]) \/\/ (@.*)$/gm, (_, punctuation, tags) => {
    const options = Array.from(tags.matchAll(/@(\w+)(?:\((.*?)\))?/g), ([, tag, argument]) => {
      if (!knownTags.has(tag)) throw new Error(`unknown tag @${tag} in a .proto file`);
      return `(${tag}) = ${JSON.stringify(argument ?? true)}`;
    });
    return punctuation === ';' ? ` [${options.join(', ')}];` : `{ option ${options.join('; option ')};`;
  });
}

/** The argument of a tag, `true` if it has none, or undefined if the declaration lacks the tag. */
export const tagOf = (declaration, tag) => declaration.options?.[`(${tag})`];
export const has = (declaration, tag) => tagOf(declaration, tag) !== undefined;
export const nameOf = (declaration) => tagOf(declaration, 'name') ?? declaration.name;
export const isMessage = (declaration) => declaration instanceof protobuf.Type;

/** The messages and enums of these files, with their comments and tags. */
export function loadDeclarations(paths) {
  const root = new protobuf.Root();
  for (const path of paths) {
    protobuf.parse(withTagsAsOptions(readFileSync(path, 'utf8')), root, { alternateCommentMode: true });
  }
  return root.resolveAll().lookup('ringraft').nestedArray;
}

/** The fields of a message's objects in memory, in the order of their properties. */
export function propertiesOf(message) {
  const fields = message.fieldsArray.filter((field) => !has(field, 'ignored'));
  const unsent = (name) => ({ name, type: 'uint64', parent: message, isUnsent: true });
  const first = (tagOf(message, 'properties')?.split(', ') ?? []).map((name) => message.fields[name] ?? unsent(name));
  return [...first, ...fields.filter((field) => !first.includes(field))];
}
