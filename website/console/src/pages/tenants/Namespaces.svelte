<script lang="ts">
  import { Trash2 } from 'lucide';
  import type { Namespace } from '../../api/access';
  import { path, remove, url } from '../../api/client';
  import { narrowed } from '../../lib/filters';
  import { count } from '../../lib/format';
  import { jobRows } from '../../lib/lists';
  import { query } from '../../lib/query.svelte';
  import { session } from '../../lib/session.svelte';
  import Action from '../../ui/Action.svelte';
  import Card from '../../ui/Card.svelte';
  import FilterBar from '../../ui/FilterBar.svelte';
  import Loaded from '../../ui/Loaded.svelte';
  import NoMatch from '../../ui/NoMatch.svelte';
  import Page from '../../ui/Page.svelte';
  import Table from '../../ui/Table.svelte';
  import EditObject from '../setup/EditObject.svelte';

  const namespaces = query<Namespace[]>(() => '/v1/namespaces');
  const jobs = jobRows();
  const all = $derived(namespaces.data ?? []);
  const rows = $derived(narrowed(all, [], (namespace) => [namespace.Name, namespace.Description]));
  const jobsIn = ({ Name }: Namespace) =>
    session.may(Name, 'read-job') ? jobs.data?.filter((job) => job.Namespace === Name).length : undefined;

  function rulesOf({ Capabilities: rules, Meta, Open, Closed, ReachesAll, CloudMetadata }: Namespace): string {
    const level = Meta?.['pod-security.kubernetes.io/enforce'];
    const list = (label: string, names?: string[]) => names && `${label}: ${names.join(', ')}`;
    const parts = [
      Open && 'open to all namespaces',
      Closed && 'closed',
      ReachesAll && 'reaches all namespaces',
      CloudMetadata && 'reaches the cloud’s metadata',
      level && `Pod Security: ${level}`,
      rules?.NoRoot && 'no root',
      rules?.UserNamespaces && 'user namespaces',
      rules?.SignedImages && (rules.SignedImages.TrustBuilds ? 'signed or built images' : 'signed images'),
      list('hosts', rules?.RouteHosts),
      list('registries', rules?.Registries),
      list('backends', rules?.OutsideBackends),
      list('NFS', rules?.NFSExports),
    ];
    return parts.filter(Boolean).join('; ');
  }

  async function destroy({ Name }: Namespace): Promise<string> {
    await remove(path`/v1/namespace/${Name}`);
    await session.check();
    return `Namespace ${Name} is deleted.`;
  }
</script>

{#snippet name({ Name }: Namespace)}<a href={url('/ui/jobs', { namespace: Name })} title={Name}>{Name}</a>{/snippet}
{#snippet quota({ Quota }: Namespace)}
  {#if Quota}<a href={url('/ui/quotas', { q: Quota })}>{Quota}</a>{/if}
{/snippet}
{#snippet buttons(namespace: Namespace)}
  <EditObject object={{ Kind: 'namespace', Name: namespace.Name }} iconOnly />
  {#if namespace.Name !== 'default'}
    <Action
      label="Delete {namespace.Name}"
      icon={Trash2}
      kind="danger"
      small
      iconOnly
      confirm="Delete"
      run={() => destroy(namespace)}
    >
      <p>A namespace can be deleted once its apps are stopped, and its volumes and variables are gone.</p>
    </Action>
  {/if}
{/snippet}

<Page title="Namespaces" lead="They keep the apps, variables and permissions of teams or stages apart.">
  {#snippet actions()}
    {#if session.management}<EditObject object={{ Kind: 'namespace' }} verb="New" />{/if}
  {/snippet}

  <FilterBar search="Search by name" {all} filters={[]} summary={count(rows.length, 'namespace')} />
  <Card flush>
    <Loaded query={namespaces} what="the namespaces">
      <Table
        label="Namespaces"
        {rows}
        key={(namespace) => namespace.Name}
        sortBy="Name"
        columns={[
          { title: 'Name', value: (namespace) => namespace.Name, cell: name },
          { title: 'Description', value: (namespace) => namespace.Description, muted: true, wide: true },
          {
            title: 'Quota',
            value: (namespace) => namespace.Quota,
            cell: quota,
            width: 160,
            wide: true,
            hidden: !all.some((each) => each.Quota),
          },
          { title: 'Rules', value: rulesOf, muted: true, wide: true, hidden: !all.some(rulesOf) },
          { title: 'Jobs', value: jobsIn, width: 116, right: true },
          { title: 'Actions', cell: buttons, width: 100, right: true, untitled: true, hidden: !session.management },
        ]}
      >
        {#snippet empty()}<NoMatch noun="namespace" />{/snippet}
      </Table>
    </Loaded>
  </Card>
</Page>
