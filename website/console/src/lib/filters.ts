// Narrowing a list by the search and the filters in the address.
import { matcher } from './format';
import { router } from './router.svelte';

export interface ListFilter<T> {
  param: string;
  label: string;
  /** all is the text of the choice that does not filter. */
  all: string;
  /** of returns the choice, or all choices, that a row belongs to. */
  of: (row: T) => string | string[];
}

export const byNamespace: ListFilter<{ Namespace: string }> = {
  param: 'namespace',
  label: 'Namespace',
  all: 'All namespaces',
  of: (row) => row.Namespace,
};

/** byStatus leaves out the remark of a word such as "ready (disk full)". */
export const byStatus: ListFilter<{ Standing: { Word: string } }> = {
  param: 'status',
  label: 'Status',
  all: 'Any status',
  of: (row) => row.Standing.Word.replace(/ \(.*/, ''),
};

export function narrowed<T>(rows: T[], filters: ListFilter<NoInfer<T>>[], texts: (row: T) => (string | undefined)[]): T[] {
  const matches = matcher(router.param('q'));
  const chosen = filters
    .map(({ of, param }) => ({ of, value: router.param(param) }))
    .filter(({ value }) => value && value !== '*');
  return rows.filter((row) => chosen.every(({ of, value }) => [of(row)].flat().includes(value)) && matches(texts(row)));
}
