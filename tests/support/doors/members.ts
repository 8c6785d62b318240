/** The public members of a class, from its source: at run time private methods look like public ones. */
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { packageRoot } from '../../../src/base/index.js';

const memberPattern =
  /^ {2}(?:(?:static|abstract|override|async|readonly|get|set) )*\*?(?:\[Symbol\.(\w+)\]|(\w+))\??(?:[<(:]| =)/gm;
const parameterPropertyPattern = /^ {4}(?:public )?readonly (\w+)\??:/gm;

/** With those of its base classes in the same folder of `src`. */
export function membersOf(folder: string, name: string): readonly string[] {
  const directory = join(packageRoot(), 'src', folder);
  const declaration = new RegExp(`^(?:export )?(?:abstract )?class ${name}\\b(.*)\\n([\\s\\S]*?)^}`, 'm');
  const [, heading = '', body] =
    readdirSync(directory, { recursive: true, encoding: 'utf8' })
      .map((file) => join(directory, file))
      .filter((file) => file.endsWith('.ts'))
      .map((file) => declaration.exec(readFileSync(file, 'utf8')))
      .find((match) => match !== null) ?? [];
  if (body === undefined) throw new Error(`src/${folder} has no class ${name}`);
  const parameters = /^ {2}(?:private )?constructor\(\n[\s\S]*?^ {2}\)/m.exec(body)?.[0] ?? '';
  const ownMembers = [...body.matchAll(memberPattern), ...parameters.matchAll(parameterPropertyPattern)].map(
    (match) => match[1] ?? match[2] ?? '',
  );
  const baseClass = / extends (\w+)(?:<.*?>)?(?: implements .*)? \{$/.exec(heading)?.[1];
  const allMembers = [...ownMembers, ...(baseClass === undefined ? [] : membersOf(folder, baseClass))];
  return [...new Set(allMembers)].filter((entry) => entry !== 'constructor').sort();
}
