/** Hash routing. The current view is kept in the URL fragment, so that the browser's history and reload work. */
import { useEffect, useState } from 'preact/hooks';

export type PageAddress = { readonly view: string; readonly query: URLSearchParams };

function currentAddress(): PageAddress {
  const [view = '', query] = location.hash.slice(1).split('?', 2);
  return { view, query: new URLSearchParams(query) };
}

export function viewUrlOf(view: string, fields: Readonly<Record<string, string | undefined>> = {}): string {
  const presentFields = Object.entries(fields).filter((field): field is [string, string] => (field[1] ?? '') !== '');
  return presentFields.length === 0 ? `#${view}` : `#${view}?${new URLSearchParams(presentFields)}`;
}

export function useAddress(): PageAddress {
  const [address, setAddress] = useState(currentAddress);
  useEffect(() => {
    const onHashChange = (): void => setAddress(currentAddress());
    addEventListener('hashchange', onHashChange);
    return () => removeEventListener('hashchange', onHashChange);
  }, []);
  return address;
}
