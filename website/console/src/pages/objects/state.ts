import type { ObjectRow } from '../../api/objects';
import { links } from '../../lib/links';

/** resultOf returns the job or variable that an object has become. */
export function resultOf({ Namespace, Job, Variable }: ObjectRow): { noun: string; name: string; href: string } | undefined {
  if (Job) {
    return { noun: 'Job', name: Job, href: links.job(Namespace, Job) };
  }
  return Variable ? { noun: 'Variable', name: Variable, href: links.variable(Namespace, Variable) } : undefined;
}

/** delayOf says what keeps an object from taking effect, or from going. */
export function delayOf({ HeldBy, Waiting }: ObjectRow): { word: string; detail: string } | undefined {
  if (HeldBy) {
    return { word: 'deleting', detail: `held by ${HeldBy.join(', ')}` };
  }
  return Waiting ? { word: 'waiting', detail: Waiting } : undefined;
}
