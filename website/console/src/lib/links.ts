// The addresses of views. Where Nomad's command line prints an address, ours is the same.
import { path, url, type Params } from '../api/client';
import type { ObjectKey } from '../api/objects';
import type { Scope } from '../api/timeline';

/** Scoped names something in a namespace. In an address it is written NAME@NAMESPACE. */
export interface Scoped {
  name: string;
  namespace: string;
}

export function parseScoped(text: string, namespace = ''): Scoped {
  const at = text.lastIndexOf('@');
  if (at < 1) {
    return { name: text, namespace: namespace || 'default' };
  }
  return { name: text.slice(0, at), namespace: text.slice(at + 1) };
}

/** projectOf returns the name of a job's set. Outside the default namespace, the job has it as NAMESPACE/NAME. */
export function projectOf(namespace: string, set: string): string {
  return set.startsWith(`${namespace}/`) ? set.slice(namespace.length + 1) : set;
}

function withTab(address: string, tab: string): string {
  return tab ? `${address}/${tab}` : address;
}

/** minuteSpan is how many minutes before and after a moment its view shows, unless it is told more. */
export const minuteSpan = 10;

export const links = {
  apps: '/ui/apps',
  app: (namespace: string, name: string, tab = '') => withTab(path`/ui/apps/${name}@${namespace}`, tab),
  job: (namespace: string, id: string, tab = '') => withTab(path`/ui/jobs/${id}@${namespace}`, tab),
  instance: (id: string, tab = '') => withTab(path`/ui/allocations/${id}`, tab),
  node: (id: string, tab = '') => withTab(path`/ui/clients/${id}`, tab),
  service: (namespace: string, name: string) => path`/ui/services/${name}@${namespace}`,
  variable: (namespace: string, name: string) => path`/ui/variables/var/${name}@${namespace}`,
  object: (o: ObjectKey) => path`/ui/objects/${o.Group ? `${o.Kind}.${o.Group}` : o.Kind}/${o.Name}@${o.Namespace}`,
  volumes: (search = '') => url('/ui/storage', { q: search }),
  whatIf: (params: Params = {}) => url('/ui/whatif', params),
  run: (params: Params = {}) => url('/ui/run', params),
  timeline: (scope: Scope) => url('/ui/timeline', { ...scope }),
  /** moment takes milliseconds. span is how far around it the view must reach. */
  moment: (scope: Scope, at: number, span = 0) =>
    url('/ui/timeline', {
      ...scope,
      at: new Date(Math.ceil(at)).toISOString(),
      minutes: span > minuteSpan * 60_000 ? Math.ceil(span / 60_000) : '',
    }),
  manual: (page = '') => `/docs/${page}`,
};
