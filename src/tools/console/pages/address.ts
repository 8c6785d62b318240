/** Hash routing. The current view is kept in the URL fragment, so that the browser's history and reload work. */
import { useEffect, useState } from 'preact/hooks';
import { mayDiscardDrafts } from './components/drafts.js';

export type PageAddress = { readonly view: string; readonly query: URLSearchParams };

/** The event that follows a navigation which the user has refused in order to keep a draft. */
export const navigationRefused = 'navigation-refused';

function addressOf(url: string): PageAddress {
  const [view = '', query] = new URL(url).hash.slice(1).split('?', 2);
  return { view, query: new URLSearchParams(query) };
}

export function viewUrlOf(view: string, fields: Readonly<Record<string, string | undefined>> = {}): string {
  const presentFields = Object.entries(fields).filter((field): field is [string, string] => (field[1] ?? '') !== '');
  return presentFields.length === 0 ? `#${view}` : `#${view}?${new URLSearchParams(presentFields)}`;
}

/** The part of an address that decides which forms the page has. */
function formsAt(url: string): string {
  const { view, query } = addressOf(url);
  return JSON.stringify([view, query.get('bucket'), query.get('key'), query.get('new')]);
}

/** The address that the page shows. It follows the browser's, unless that would discard a draft that the user keeps. */
export function useAddress(): PageAddress {
  const [address, setAddress] = useState(() => addressOf(location.href));
  useEffect(() => {
    let shownUrl = location.href;
    const onHashChange = async (): Promise<void> => {
      if (formsAt(location.href) === formsAt(shownUrl) || (await mayDiscardDrafts())) shownUrl = location.href;
      else {
        history.replaceState(null, '', shownUrl);
        dispatchEvent(new Event(navigationRefused));
      }
      setAddress(addressOf(shownUrl));
    };
    addEventListener('hashchange', onHashChange);
    return () => removeEventListener('hashchange', onHashChange);
  }, []);
  return address;
}
