// The choice of a region. It belongs to one tab, so that choosing in another never changes what a button here acts on.
import { get, messageOf, regionKey, url } from '../api/client';
import { toasts } from './toasts.svelte';

/** showRegion loads a page of another region, unless that region does not answer or refuses the token. */
export async function showRegion(name: string, page = '/ui/'): Promise<void> {
  try {
    await get(url('/v1/acl/permissions', { region: name }), { signal: AbortSignal.timeout(10_000) });
  } catch (error) {
    toasts.failed(`Region ${name} cannot be shown. ${messageOf(error)}`);
    return;
  }
  sessionStorage.setItem(regionKey, name);
  location.assign(page);
}
