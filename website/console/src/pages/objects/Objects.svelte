<script lang="ts">
  import { ShipWheel } from 'lucide';
  import { MediaQuery } from 'svelte/reactivity';
  import { objectsURL, type ObjectRow } from '../../api/objects';
  import { byNamespace, narrowed, type ListFilter } from '../../lib/filters';
  import { count, none } from '../../lib/format';
  import { links } from '../../lib/links';
  import { query } from '../../lib/query.svelte';
  import { session } from '../../lib/session.svelte';
  import Card from '../../ui/Card.svelte';
  import Code from '../../ui/Code.svelte';
  import Empty from '../../ui/Empty.svelte';
  import FilterBar from '../../ui/FilterBar.svelte';
  import Forbidden from '../../ui/Forbidden.svelte';
  import Loaded from '../../ui/Loaded.svelte';
  import NoMatch from '../../ui/NoMatch.svelte';
  import Page from '../../ui/Page.svelte';
  import Status from '../../ui/Status.svelte';
  import Table from '../../ui/Table.svelte';
  import Time from '../../ui/Time.svelte';
  import { delayOf, resultOf } from './state';

  const narrow = new MediaQuery('max-width: 600px');
  const allowed = $derived(session.namespaces('read-job').length > 0);
  // Objects have no events, but most writes also change a job or a variable.
  const objects = query<ObjectRow[]>(() => allowed && objectsURL({ namespace: '*' }), { topics: ['Job', 'Variable'] });
  const filters: ListFilter<ObjectRow>[] = [
    { param: 'kind', label: 'Kind', all: 'All kinds', of: (row) => row.Kind },
    byNamespace,
  ];
  const all = $derived(objects.data ?? []);
  const rows = $derived(narrowed(all, filters, (row) => [row.Name, row.Kind, row.Job, delayOf(row)?.word]));
</script>

{#snippet name(row: ObjectRow)}<a href={links.object(row)} title="{row.Kind} {row.Name}">{row.Name}</a>{/snippet}
{#snippet result(row: ObjectRow)}
  {const to = $derived(resultOf(row))}
  {const delay = $derived(delayOf(row))}
  {#if to}<a href={to.href} title="{to.noun} {to.name}">{to.name}</a>{/if}
  {#if delay}
    <Status word={delay.word} tone="warn" />
    <span class="muted" title={delay.detail}>{delay.detail.replace(/^it waits /, '')}</span>
  {:else if !to}
    <span class="muted">{none}</span>
  {/if}
{/snippet}
{#snippet created(row: ObjectRow)}<Time at={row.CreateTime} />{/snippet}

<Page title="Kubernetes objects" lead="What kubectl, Helm and steppe apply have stored, and what it has become.">
  {#if allowed}
    <FilterBar search="Search by name or kind" {all} {filters} summary={count(rows.length, 'object')} />
    <Card flush>
      <Loaded query={objects} what="the objects">
        <Table
          label="Kubernetes objects"
          {rows}
          key={links.object}
          sortBy="Name"
          columns={[
            { title: 'Name', value: (row) => row.Name, cell: name },
            { title: 'Kind', value: (row) => row.Kind, width: narrow.current ? undefined : 190 },
            { title: 'Namespace', value: (row) => row.Namespace || none, width: 110, muted: true, wide: true },
            { title: 'Result', value: (row) => delayOf(row)?.word ?? resultOf(row)?.name, cell: result },
            { title: 'Created', value: (row) => row.CreateTime, cell: created, width: 110, right: true, muted: true, wide: true },
          ]}
        >
          {#snippet empty()}
            {#if all.length > 0}
              <NoMatch noun="object" />
            {:else}
              <Empty icon={ShipWheel} title="There are no Kubernetes objects">
                <p>This points <a href={links.manual('kubectl')}>kubectl and Helm</a> at the cluster:</p>
                <Code text="steppe kubeconfig -merge" />
              </Empty>
            {/if}
          {/snippet}
        </Table>
      </Loaded>
    </Card>
  {:else}
    <Forbidden what="the objects" />
  {/if}
</Page>
