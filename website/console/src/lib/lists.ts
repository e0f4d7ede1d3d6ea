// The queries that several views make. Each takes a function for its parameters, which returns false to read nothing.
import { createContext } from 'svelte';
import type { AppRow } from '../api/apps';
import { url, type Params } from '../api/client';
import type { Alert, InstanceRow, JobRow, NodeRow, RouteList } from '../api/cluster';
import { query, type Query, type QueryOptions } from './query.svelte';
import { session } from './session.svelte';

type Scope = () => Params | false;

const everywhere: Scope = () => ({ namespace: '*' });
const mayReadJobs = () => session.namespaces('read-job').length > 0;
const mayReadNodes = () => session.mayOn('Node', 'read');

function list<T>(route: string, scope: Scope, allowed: () => boolean, options: QueryOptions<T> = {}): Query<T> {
  return query(() => {
    const params = allowed() && scope();
    return params && url(route, params);
  }, options);
}

export function appRows(): Query<AppRow[]> {
  const busy = (rows: AppRow[]) => rows.some(({ Standing }) => Standing.Word === 'releasing');
  return list('/v1/apps', everywhere, mayReadJobs, { topics: ['Job', 'Allocation', 'Deployment', 'Evaluation'], busy });
}

export function jobRows(scope = everywhere): Query<JobRow[]> {
  return list('/v1/standing/jobs', scope, mayReadJobs, { topics: ['Job', 'Allocation', 'Deployment', 'Evaluation'] });
}

export function instanceRows(scope = everywhere): Query<InstanceRow[]> {
  const about = () => String((scope() || {}).job ?? '');
  return list('/v1/standing/allocations', scope, mayReadJobs, { topics: ['Allocation'], about });
}

export function nodeRows(scope: Scope = () => ({})): Query<NodeRow[]> {
  return list('/v1/standing/nodes', scope, mayReadNodes, { topics: ['Node', 'Allocation'] });
}

export function routeList(scope = everywhere, minor = false): Query<RouteList> {
  return list('/v1/routes', scope, mayReadJobs, { topics: ['Job', 'Service'], minor });
}

export function alertList(scope = everywhere): Query<Alert[]> {
  return list('/v1/alerts', scope, () => mayReadJobs() || mayReadNodes());
}

/** allAlerts returns the one query that the frame makes for the navigation and the views. */
export const [allAlerts, shareAlerts] = createContext<Query<Alert[]>>();
