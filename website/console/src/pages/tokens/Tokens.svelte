<script lang="ts">
  import { ShieldOff } from 'lucide';
  import type { Policy, Token } from '../../api/access';
  import { links } from '../../lib/links';
  import { query } from '../../lib/query.svelte';
  import { router } from '../../lib/router.svelte';
  import { session } from '../../lib/session.svelte';
  import Card from '../../ui/Card.svelte';
  import Empty from '../../ui/Empty.svelte';
  import Forbidden from '../../ui/Forbidden.svelte';
  import Page from '../../ui/Page.svelte';
  import Secret from '../../ui/Secret.svelte';
  import Tabs from '../../ui/Tabs.svelte';
  import EditObject from '../setup/EditObject.svelte';
  import AddTeammate from './AddTeammate.svelte';
  import NewToken from './NewToken.svelte';
  import Policies from './Policies.svelte';
  import TokenTable from './TokenTable.svelte';
  import { invitation } from './team';

  const enabled = $derived(session.permissions?.Enabled ?? false);
  const allowed = $derived(enabled && session.management);
  const policies = query<Policy[]>(() => allowed && '/v1/acl/policies');
  const current = $derived(router.segments[1] === 'policies' ? 'policies' : '');
  const tabs = [
    { id: '', label: 'Tokens' },
    { id: 'policies', label: 'Policies' },
  ];
  const example = 'namespace "default" {\n  policy = "read"\n}\n\nnode {\n  policy = "read"\n}\n';
  let invited = $state<{ name: string; link: string }>();

  async function invite(token: Token): Promise<undefined> {
    invited = { name: token.Name, link: await invitation(token) };
  }
</script>

<Page title="People and tokens" lead="A token is a login for a person or a program. Its policies say what it may do.">
  {#snippet actions()}
    {#if allowed && current}<EditObject
        object={{ Kind: 'policy' }}
        verb="New"
        start={{ rules: example }}
      />{:else if allowed}<NewToken policies={policies.data ?? []} />
      <AddTeammate {invite} />
    {/if}
  {/snippet}

  {#if allowed}
    <Tabs {tabs} {current} href={(tab) => (tab ? '/ui/tokens/policies' : '/ui/tokens')} />
    {#if current}<Policies {policies} />{:else}<TokenTable {invite} />{/if}
  {:else if enabled}
    <Forbidden what="the tokens" />
  {:else}
    <Card flush>
      <Empty icon={ShieldOff} title="Access control is off">
        <p>
          Whoever reaches this agent may do everything. A cluster from <code>steppe init</code> has
          <a href={links.manual('access-control')}>access control</a> from the start.
        </p>
      </Empty>
    </Card>
  {/if}
</Page>

{#if invited}
  <Secret
    title="Send this link to {invited.name}"
    text={invited.link}
    hint="It logs in whoever accepts it first, within a week and before their access ends. If they reach this cluster at another address, put that in the link."
    onclose={() => (invited = undefined)}
  />
{/if}
