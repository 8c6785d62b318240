/** `JSON.parse` keeps the last of two fields with one name, and drops the first without an error. */

const backslash = 0x5c;

/** Returns the index just after the JSON string that begins at `start`. */
function endOfString(json: string, start: number): number {
  for (let end = json.indexOf('"', start + 1); ; end = json.indexOf('"', end + 1)) {
    let before = end - 1;
    while (json.charCodeAt(before) === backslash) before--;
    if ((end - before) % 2 === 1) return end + 1;
  }
}

/** The first field name that occurs twice in one object, at any depth. `json` must be valid JSON. */
export function repeatedField(json: string): string | undefined {
  const marks = /["{}:]/g;
  const objects: Set<string>[] = [];
  let lastString = '';
  for (let mark = marks.exec(json); mark !== null; mark = marks.exec(json)) {
    if (mark[0] === '{') objects.push(new Set());
    else if (mark[0] === '}') objects.pop();
    else if (mark[0] === '"') {
      marks.lastIndex = endOfString(json, mark.index);
      lastString = json.slice(mark.index, marks.lastIndex);
    } else {
      const name = JSON.parse(lastString) as string;
      if (objects.at(-1)?.has(name)) return name;
      objects.at(-1)?.add(name);
    }
  }
  return undefined;
}
