/** Hash routing. The current view is kept in the URL fragment, so that the browser's history and reload work. */
import { useEffect, useState } from 'preact/hooks';

export type Address = { readonly view: string; readonly query: URLSearchParams };

function current(): Address {
  const [view = '', query] = location.hash.slice(1).split('?', 2);
  return { view, query: new URLSearchParams(query) };
}

export function addressOf(view: string, fields: Readonly<Record<string, string | undefined>> = {}): string {
  const given = Object.entries(fields).filter((field): field is [string, string] => (field[1] ?? '') !== '');
  return given.length === 0 ? `#${view}` : `#${view}?${new URLSearchParams(given)}`;
}

export function useAddress(): Address {
  const [address, setAddress] = useState(current);
  useEffect(() => {
    const look = (): void => setAddress(current());
    addEventListener('hashchange', look);
    return () => removeEventListener('hashchange', look);
  }, []);
  return address;
}
