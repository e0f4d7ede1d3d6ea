// The address bar holds the view and its filters, so that every link can be shared.
import { url, type Params } from '../api/client';
import { blocksLeaving } from './unsaved';

export const base = '/ui';

function decode(segment: string): string {
  try {
    return decodeURIComponent(segment);
  } catch {
    return segment; // a lone % in an address that somebody typed
  }
}

class Router {
  #address = $state.raw(new URL(location.href));

  get path(): string {
    return this.#address.pathname;
  }

  get hash(): string {
    return this.#address.hash;
  }

  /** segments are the decoded parts of the path below /ui. */
  get segments(): string[] {
    return this.path.slice(base.length).split('/').filter(Boolean).map(decode);
  }

  param(name: string): string {
    return this.#address.searchParams.get(name) ?? '';
  }

  /** setParams changes filters without adding to the history. An empty value removes its parameter. */
  setParams(params: Params): void {
    this.replace(url(this.path, { ...Object.fromEntries(this.#address.searchParams), ...params }));
  }

  go(address: string): void {
    history.pushState(null, '', address);
    this.read();
    scrollTo(0, 0);
  }

  replace(address: string): void {
    history.replaceState(null, '', address);
    this.read();
  }

  /** follow takes the address that Back or Forward has led to. Browsers let no page refuse that, so it goes forward again. */
  follow(): void {
    if (blocksLeaving()) {
      history.pushState(null, '', this.#address);
    } else {
      this.read();
    }
  }

  read(): void {
    this.#address = new URL(location.href);
  }
}

export const router = new Router();

addEventListener('popstate', () => router.follow());

addEventListener('click', (event) => {
  const link = event.target instanceof Element ? event.target.closest('a') : null;
  const modified = event.button !== 0 || event.metaKey || event.ctrlKey || event.shiftKey || event.altKey;
  const address = link?.getAttribute('href') ?? '';
  if (address.startsWith(`${base}/`) && !modified && !link?.hasAttribute('target') && !event.defaultPrevented) {
    event.preventDefault();
    router.go(address);
  }
});
