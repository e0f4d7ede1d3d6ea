<!-- @component The newest builds. -->
<script lang="ts">
  import { isAtWork, type Build } from '../../api/builds';
  import { path, remove, url } from '../../api/client';
  import { duration } from '../../lib/format';
  import { query } from '../../lib/query.svelte';
  import { session } from '../../lib/session.svelte';
  import Action from '../../ui/Action.svelte';
  import Card from '../../ui/Card.svelte';
  import Loaded from '../../ui/Loaded.svelte';
  import Status from '../../ui/Status.svelte';
  import Time from '../../ui/Time.svelte';
  import FoldedLog from '../instances/FoldedLog.svelte';

  let { namespace, most }: { namespace: string; most: number } = $props();
  const builds = query<Build[]>(() => url('/v1/builds', { namespace }), { topics: ['Job'], busy: (all) => all.some(isAtWork) });

  async function cancel(build: Build): Promise<string> {
    await remove(url(path`/v1/build/${build.ID}`, { namespace: build.Namespace }));
    return `The build of ${build.Name} is cancelled.`;
  }
</script>

<Card title="Recent builds" flush>
  <Loaded query={builds} what="the builds">
    {#snippet children(all)}
      <ol class="list">
        {#each all.slice(0, most) as build (build.Namespace + build.ID)}
          <li class="stack tight">
            <div class="row">
              <strong class="grow truncate">{build.Name.replace(/^localhost\/(.+):built$/, '$1')}</strong>
              <Status word={build.Status} tone={isAtWork(build) ? 'busy' : undefined} />
              {#if isAtWork(build) && session.may(build.Namespace, 'submit-job')}
                <Action label="Cancel" small run={() => cancel(build)} />
              {/if}
            </div>
            <p class="small muted">
              <Time at={build.CreateTime} /> in {build.Namespace}{build.By && ` by ${build.By}`}
              {#if build.EndTime}· {duration(build.EndTime - build.CreateTime)}{/if}
            </p>
            {#if build.Reason}<p>{build.Reason}</p>{/if}
            <FoldedLog label="Log" id={build.AllocID} namespace={build.Namespace} task="build" />
          </li>
        {:else}
          <li class="muted">Nothing has been built yet.</li>
        {/each}
      </ol>
    {/snippet}
  </Loaded>
</Card>
