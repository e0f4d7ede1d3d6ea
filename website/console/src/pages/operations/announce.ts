import { get, messageOf, path, url } from '../../api/client';
import { isActive, type Operation } from '../../api/operations';
import { refreshAll } from '../../lib/live.svelte';
import { toasts } from '../../lib/toasts.svelte';

const pollPause = 1000;

/** announceEnd says how an operation has ended, on whatever view is open by then. */
export async function announceEnd(operation: Operation, success: string): Promise<void> {
  const { ID, Namespace, Kind, Subject } = operation;
  try {
    while (isActive(operation)) {
      await new Promise((resolve) => setTimeout(resolve, pollPause));
      operation = await get<Operation>(url(path`/v1/operation/${ID}`, { namespace: Namespace }));
    }
  } catch (error) {
    toasts.warn(`Could not follow ${Kind} ${Subject}: ${messageOf(error)}. See Operations.`);
    return;
  }
  if (operation.Status === 'done') {
    toasts.done(success);
  } else {
    toasts.failed(`${Kind} ${Subject}: ${operation.Failure ?? operation.Status}`);
  }
  refreshAll();
}
