<script lang="ts">
  import { Boxes } from 'lucide';
  import type { AppRow } from '../../api/apps';
  import { byNamespace, byStatus, narrowed, type ListFilter } from '../../lib/filters';
  import { count } from '../../lib/format';
  import { appRows } from '../../lib/lists';
  import Card from '../../ui/Card.svelte';
  import Empty from '../../ui/Empty.svelte';
  import FilterBar from '../../ui/FilterBar.svelte';
  import Loaded from '../../ui/Loaded.svelte';
  import NoMatch from '../../ui/NoMatch.svelte';
  import Page from '../../ui/Page.svelte';
  import RunButton from '../jobs/RunButton.svelte';
  import AppTable from './AppTable.svelte';
  import CreateApp from './CreateApp.svelte';
  import { needsAttention } from './app';

  const apps = appRows();
  const all = $derived(apps.data ?? []);
  const filters: ListFilter<AppRow>[] = [
    { ...byStatus, of: (app) => (needsAttention(app) ? [app.Standing.Word, 'needs attention'] : app.Standing.Word) },
    byNamespace,
  ];
  const rows = $derived(
    narrowed(all, filters, (app) => [app.Name, app.Source, ...(app.URLs ?? []), ...(app.Jobs ?? []), ...(app.Databases ?? [])]),
  );
</script>

<Page title="Apps" lead="Each with its processes, databases and previews.">
  {#snippet actions()}<CreateApp /><RunButton />{/snippet}

  <FilterBar search="Search by name or address" {all} {filters} summary={count(rows.length, 'app')} />

  <Card flush>
    <Loaded query={apps} what="the apps">
      <AppTable {rows} sortBy="Name">
        {#snippet empty()}
          {#if all.length > 0}
            <NoMatch noun="app" />
          {:else}
            <Empty icon={Boxes} title="Nothing runs yet">
              <p>Run your code, an image, or the files that you have.</p>
              <RunButton />
            </Empty>
          {/if}
        {/snippet}
      </AppTable>
    </Loaded>
  </Card>
</Page>
