<!-- @component The previews of an app's branches, and the variables that they share. -->
<script lang="ts">
  import { GitBranch, Trash2 } from 'lucide';
  import { appURL, type AppStatus } from '../../api/apps';
  import { isAtWork } from '../../api/builds';
  import { put, remove } from '../../api/client';
  import { count, readable, sentence } from '../../lib/format';
  import { links } from '../../lib/links';
  import { session } from '../../lib/session.svelte';
  import Action from '../../ui/Action.svelte';
  import Card from '../../ui/Card.svelte';
  import Empty from '../../ui/Empty.svelte';
  import ExternalLink from '../../ui/ExternalLink.svelte';
  import Field from '../../ui/Field.svelte';
  import Status from '../../ui/Status.svelte';
  import { deployBranch, usualPreviews } from '../builds/deploy';
  import FoldedLog from '../instances/FoldedLog.svelte';
  import Environment from './Environment.svelte';

  let { status }: { status: AppStatus } = $props();
  let most = $state(0);
  const { Name, Namespace: namespace, Repository } = $derived(status);

  async function limit(): Promise<string> {
    // Databases and domains that wait for a deploy are not kept unless the request repeats them.
    const { Databases, Domains } = Repository ?? {};
    await put(appURL(status, 'git'), { MaxPreviews: most, Watch: most > 0, Databases, Domains });
    return most > 0 ? `${Name} has up to ${count(most, 'preview')}.` : `${Name} has no previews.`;
  }

  async function dismiss(branch: string): Promise<string> {
    await remove(appURL(status, 'git', { branch }));
    return `The preview of ${branch} is being deleted.`;
  }
</script>

<Card title="Previews" flush>
  {#snippet actions()}
    {#if Repository && session.management}
      <Action
        label={Repository.MaxPreviews ? 'Change the limit' : 'Turn on previews'}
        small
        confirm="Save"
        onopen={() => (most = Repository.MaxPreviews || usualPreviews)}
        run={limit}
      >
        <p>
          Whoever can push a branch can run code here. Saving also deploys the newest commit of {Repository.Main.Name}, and each
          one after it.
        </p>
        <Field label="Previews at most" hint="Any above the limit are deleted with their data. 0 turns them off.">
          <input type="number" required min="0" bind:value={most} />
        </Field>
      </Action>
    {/if}
  {/snippet}
  <ul class="list" aria-label="Previews">
    {#each Repository?.Previews ?? [] as branch (branch.Name)}
      <li class="stack tight">
        <div class="row apart">
          <div class="row">
            <h3 class="truncate" title={branch.Name}>
              {#if branch.Deployed}<a href={links.app(branch.Namespace, Name)}>{branch.Name}</a>{:else}{branch.Name}{/if}
            </h3>
            <span class="mono muted">{branch.Commit.slice(0, 7)}</span>
            <Status word={branch.Status || 'waiting'} tone={isAtWork(branch) ? 'busy' : undefined} />
          </div>
          {#if session.may(namespace, 'submit-job')}
            <div class="row">
              <Action label="Deploy again" small run={() => deployBranch(status, branch.Name)} />
              <Action
                label="Delete the preview of {branch.Name}"
                icon={Trash2}
                kind="danger"
                small
                iconOnly
                confirm="Delete"
                run={() => dismiss(branch.Name)}
              >
                <p>Its data is destroyed. The branch gets a new preview with its next commit.</p>
              </Action>
            </div>
          {/if}
        </div>
        {#each branch.URLs ?? [] as href (href)}<div class="truncate"><ExternalLink {href} /></div>{/each}
        {#if branch.Reason}<p>{sentence(readable(branch.Reason))}</p>{/if}
        <FoldedLog label="Build log" id={branch.AllocID} {namespace} task="git" />
      </li>
    {:else}
      <li>
        <Empty icon={GitBranch} title="It has no previews">
          {#if Repository?.MaxPreviews}
            Push a branch, and it runs at an address of its own.
          {:else}
            {Repository ? 'An' : 'Once it is deployed from a repository, an'} administrator can give each branch an address of its own.
          {/if}
        </Empty>
      </li>
    {/each}
    {#if Repository?.LeftOut}<li class="muted">{count(Repository.LeftOut, 'branch has', 'branches have')} no preview.</li>{/if}
  </ul>
</Card>
<Environment app={status.Settings} previews />
