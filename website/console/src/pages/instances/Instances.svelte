<script lang="ts">
  import { Box } from 'lucide';
  import type { InstanceRow } from '../../api/cluster';
  import { byNamespace, byStatus, narrowed, type ListFilter } from '../../lib/filters';
  import { compareNames, count, instanceName } from '../../lib/format';
  import { instanceRows } from '../../lib/lists';
  import { router } from '../../lib/router.svelte';
  import Card from '../../ui/Card.svelte';
  import Code from '../../ui/Code.svelte';
  import Empty from '../../ui/Empty.svelte';
  import FilterBar from '../../ui/FilterBar.svelte';
  import InstanceTable from '../../ui/InstanceTable.svelte';
  import Loaded from '../../ui/Loaded.svelte';
  import NoMatch from '../../ui/NoMatch.svelte';
  import Page from '../../ui/Page.svelte';
  import Switch from '../../ui/Switch.svelte';

  const instances = instanceRows(() => ({ namespace: '*', all: router.param('ended') && true }));
  const filters: ListFilter<InstanceRow>[] = [
    byStatus,
    { param: 'node', label: 'Node', all: 'Any node', of: (row) => row.NodeName },
    byNamespace,
  ];
  const all = $derived((instances.data ?? []).toSorted((a, b) => compareNames(a.Name, b.Name)));
  const byNumber = $derived(router.param('q').includes('#'));
  const nameOf = (row: InstanceRow) => (byNumber ? instanceName(row.Name) : row.Name);
  const rows = $derived(narrowed(all, filters, (row) => [nameOf(row), row.ID, row.NodeName]));
</script>

<Page title="Instances" lead="The running copies of your apps, each on one node.">
  <FilterBar search="Search by name or id" {all} {filters} summary={count(rows.length, 'instance')}>
    <Switch param="ended" label="Include ended" />
  </FilterBar>

  <Card flush>
    <Loaded query={instances} what="the instances">
      <InstanceTable {rows} presorted>
        {#snippet empty()}
          {#if all.length > 0}
            <NoMatch noun="instance" />
          {:else}
            <Empty icon={Box} title="No instance is running">
              <p>Instances appear here as soon as an app is placed on a node.</p>
              <Code text="steppe run -d nginx" />
            </Empty>
          {/if}
        {/snippet}
      </InstanceTable>
    </Loaded>
  </Card>
</Page>
