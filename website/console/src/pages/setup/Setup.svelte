<script lang="ts">
  import { nounOf, type Form } from '../../api/declared';
  import { matches, sentence } from '../../lib/format';
  import { query } from '../../lib/query.svelte';
  import { router } from '../../lib/router.svelte';
  import { session } from '../../lib/session.svelte';
  import Card from '../../ui/Card.svelte';
  import InNamespace from '../../ui/InNamespace.svelte';
  import Loaded from '../../ui/Loaded.svelte';
  import Page from '../../ui/Page.svelte';
  import SearchBox from '../../ui/SearchBox.svelte';
  import EditObject from './EditObject.svelte';

  const mostShown = 50;
  const all = query<{ Forms: Form[] }>(() => '/v1/declared/forms');
  const writable = $derived(session.namespaces('submit-job'));
  // Variables have their own page, with their history and locks.
  const forms = $derived((all.data?.Forms ?? []).filter(({ Name }) => Name !== 'var'));
  const mayChange = ({ Namespaced }: Form, namespace = writable[0] ?? '') =>
    Namespaced ? writable.includes(namespace) : session.mayOn('Operator', 'write');
</script>

<Page title="Setup" lead="All that files can describe beside apps, as forms.">
  <SearchBox label="Search by kind or name" />
  <Loaded query={all} what="the setup">
    {#each forms as form (form.Name)}
      {const noun = $derived(nounOf(form.Name))}
      {const keys = $derived((form.Keys ?? []).filter(({ Name }) => matches(router.param('q'), noun, Name)))}
      {#if keys.length > 0 || (mayChange(form) && matches(router.param('q'), noun))}
        <Card title={sentence(noun)}>
          {#snippet actions()}
            {#if mayChange(form) && !form.Named}
              <EditObject object={{ Kind: form.Name }} />
            {:else if mayChange(form)}
              {const Namespace = $derived(writable.includes('default') ? 'default' : writable[0])}
              <EditObject object={{ Kind: form.Name, ...(form.Namespaced && { Namespace }) }} verb="New" kind="plain" small />
            {/if}
          {/snippet}
          <p class="muted">{form.About}</p>
          {#each form.Named ? keys.slice(0, mostShown) : [] as object (JSON.stringify(object))}
            <div class="row">
              <strong class="truncate">{object.Name}</strong>
              <InNamespace namespace={object.Namespace} />
              <span class="grow"></span>
              {#if mayChange(form, object.Namespace)}
                <EditObject {object} iconOnly />
                {#if form.Removable}<EditObject {object} verb="Delete" iconOnly />{/if}
              {/if}
            </div>
          {/each}
          {#if keys.length > mostShown}<p class="muted">Search to find the other {keys.length - mostShown}.</p>{/if}
        </Card>
      {/if}
    {/each}
  </Loaded>
</Page>
