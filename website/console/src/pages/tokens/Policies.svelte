<script lang="ts">
  import { ScrollText } from 'lucide';
  import type { Policy } from '../../api/access';
  import { narrowed } from '../../lib/filters';
  import { count } from '../../lib/format';
  import { links } from '../../lib/links';
  import type { Query } from '../../lib/query.svelte';
  import Card from '../../ui/Card.svelte';
  import Empty from '../../ui/Empty.svelte';
  import FilterBar from '../../ui/FilterBar.svelte';
  import Loaded from '../../ui/Loaded.svelte';
  import NoMatch from '../../ui/NoMatch.svelte';
  import Status from '../../ui/Status.svelte';
  import PolicyRules from './PolicyRules.svelte';

  let { policies }: { policies: Query<Policy[]> } = $props();
  // Only the rules of open policies are read, since each takes a request.
  const mostOpen = 4;
  let toggled = $state<Record<string, boolean>>({});
  const all = $derived(policies.data ?? []);
  const rows = $derived(narrowed(all, [], (policy) => [policy.Name, policy.Description]));
  const isOpen = ({ Name }: Policy) => toggled[`policy ${Name}`] ?? rows.length <= mostOpen;
</script>

<FilterBar search="Search by name" {all} filters={[]} summary={count(rows.length, 'policy', 'policies')} />
<Card flush>
  <Loaded query={policies} what="the policies">
    {#if rows.length > 0}
      <ul class="list">
        {#each rows as policy (policy.Name)}
          <li>
            <details bind:open={() => isOpen(policy), (open) => (toggled[`policy ${policy.Name}`] = open)}>
              <summary>
                <strong>{policy.Name}</strong>
                {policy.Description}
                {#if policy.Former}<Status word="for the deleted namespace {policy.Former.join(', ')}" tone="warn" plain />{/if}
              </summary>
              {#if isOpen(policy)}<PolicyRules name={policy.Name} />{/if}
            </details>
          </li>
        {/each}
      </ul>
    {:else if all.length > 0}
      <NoMatch noun="policy" />
    {:else}
      <Empty icon={ScrollText} title="There are no policies">
        <p>
          A <a href={links.manual('access-control')}>policy</a> gives tokens less than everything, such as reading one namespace.
        </p>
      </Empty>
    {/if}
  </Loaded>
</Card>

<style>
  strong {
    margin-right: var(--s2);
    color: var(--text);
  }

  details[open] summary {
    margin-bottom: var(--s3);
  }
</style>
