/** `JSON.parse` keeps the last of two fields with one name, and drops the first without an error. */

const backslash = 0x5c;

/** Returns the index just after the JSON string that begins at `start`. */
function endOfString(json: string, start: number): number {
  for (let end = json.indexOf('"', start + 1); ; end = json.indexOf('"', end + 1)) {
    let escapeIndex = end - 1;
    while (json.charCodeAt(escapeIndex) === backslash) escapeIndex--;
    if ((end - escapeIndex) % 2 === 1) return end + 1;
  }
}

/** The first field name that occurs twice in one object, at any depth. `json` must be valid JSON. */
export function findDuplicateField(json: string): string | undefined {
  const tokenPattern = /["{}:]/g;
  const openObjectFields: Set<string>[] = [];
  let lastString = '';
  for (let token = tokenPattern.exec(json); token !== null; token = tokenPattern.exec(json)) {
    if (token[0] === '{') openObjectFields.push(new Set());
    else if (token[0] === '}') openObjectFields.pop();
    else if (token[0] === '"') {
      tokenPattern.lastIndex = endOfString(json, token.index);
      lastString = json.slice(token.index, tokenPattern.lastIndex);
    } else {
      const name = JSON.parse(lastString) as string;
      if (openObjectFields.at(-1)?.has(name)) return name;
      openObjectFields.at(-1)?.add(name);
    }
  }
  return undefined;
}
