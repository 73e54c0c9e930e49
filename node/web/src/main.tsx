// The page: connects the parts, and starts the first query.

import { effect } from "@preact/signals";
import { render, type VNode } from "preact";
import { Account, Tenant } from "./account";
import { AlertDialog } from "./alerts/draft";
import { Firing } from "./alerts/firing";
import { Select } from "./alerts/parts";
import { Alerts } from "./alerts/view";
import { Analysis } from "./analysis";
import { Answer } from "./answer";
import { theme } from "./canvas";
import { Costs } from "./costs/view";
import { AddDialog } from "./dashboards/add";
import { Dashboards } from "./dashboards/view";
import { Differences } from "./differences";
import { checkEmpty, Empty, isEmpty } from "./empty";
import { Experiments } from "./experiments/view";
import { Extract } from "./extract";
import { FieldList, isListing } from "./fieldlist";
import { Graph } from "./graph";
import { Histogram, Levels } from "./histogram";
import { KeepDialog } from "./kept/dialog";
import { Help, showHelp } from "./keys";
import { List } from "./list";
import { Mesh } from "./mesh";
import { isAnswering, isForwarder, present, self, watchMembers } from "./members";
import { isInMenu, More } from "./more";
import { nameOf } from "./node";
import { Patterns } from "./patterns";
import { Query } from "./query";
import {
  addressFor,
  answer,
  busy,
  complete,
  go,
  listing,
  type Place,
  place,
  problem,
  readAddress,
  recheck,
  run,
} from "./search";
import { hasStatus } from "./send";
import { resume, session } from "./session";
import { SignIn } from "./signin";
import { store, stored } from "./storage";
import { Toast } from "./toast";
import { Toolbar, Unseen } from "./toolbar";
import { Translation } from "./translation";
import { ShelfHistory } from "./versions";
import { Views } from "./views";
import { canSwitchZone, otherZoneName, switchZone, zoneName } from "./zone";

const PAGES: [Place["view"], string][] = [
  ["logs", "Logs"],
  ["dashboards", "Dashboards"],
  ["alerts", "Alerts"],
  ["costs", "Costs"],
  ["mesh", "Mesh"],
  ["experiments", "Experiments"],
];

function Header(): VNode {
  const { view } = place.value;
  const nodes = present.value;
  const away = nodes.filter(node => !isAnswering(node));
  const dots = Math.min(DOTS_MAX, nodes.length || 1);
  const show = (view: Place["view"]) => go({ ...place.value, view, board: undefined });
  const visit = (view: Place["view"]) => (event: Event) => {
    event.preventDefault();
    show(view);
  };
  // An open dashboard is an option of its own, so that the list of all can be chosen.
  const isBoard = view === "dashboards" && !!place.value.board;
  const options: [Place["view"] | null, string][] = isBoard ? [[null, "Dashboard"], ...PAGES] : PAGES;
  const link = (to: Place["view"], text: string) => (
    <a
      key={to}
      class="wide"
      href={addressFor({ ...place.value, view: to, board: undefined })}
      aria-current={view === to ? "page" : undefined}
      onClick={visit(to)}
    >
      {text}
    </a>
  );
  return (
    <header class="top">
      <a
        class="brand"
        href="mesh"
        aria-label={`Logmesh: ${nodes.length - away.length} of ${nodes.length} nodes are live`}
        onClick={visit("mesh")}
      >
        <span class={`glyph${nodes.length < 2 ? " one" : nodes.length < 5 ? " few" : ""}`} aria-hidden="true">
          {Array.from({ length: dots }, (_, at) => (
            <i key={at} class={(dots - at - 1) * nodes.length < away.length * dots ? "away" : ""} />
          ))}
        </span>
        <span class="wide">Logmesh</span>
      </a>
      <nav aria-label="Pages">
        {PAGES.map(([to, text]) => !isInMenu(to, view) && link(to, text))}
        <span class="wide">
          <More options={PAGES} chosen={view} choose={show} />
        </span>
        <span class="slim">
          <Select name="Page" value={isBoard ? null : view} options={options} choose={to => to && show(to)} />
        </span>
      </nav>
      <Views />
      <Firing />
      <span class="gap" />
      {canSwitchZone() && (
        <button type="button" class="btn wide" title={`Show times in ${otherZoneName()} (u)`} onClick={switchZone}>
          Times <b>{zoneName()}</b>
        </button>
      )}
      <Tenant />
      {self.value && (
        <span
          class="btn still wide"
          title={`The node that answers. ${isForwarder.value ? "It searches only this host." : "Any other gives the same answers."}`}
        >
          {isForwarder.value ? "Forwarder" : "Node"} <b>{nameOf(self.value)}</b>
        </span>
      )}
      <Account />
      <button type="button" class="btn" aria-label="Switch between light and dark" onClick={switchTheme}>
        <svg class="i" aria-hidden="true" viewBox="0 0 16 16">
          <circle cx="8" cy="8" r="5.25" />
          <path d="M8 2.75a5.25 5.25 0 0 1 0 10.5z" fill="currentColor" />
        </svg>
      </button>
      <a class="btn" href="manual/" target="_blank">
        Manual
      </a>
      <button type="button" class="btn wide" aria-label="Words and keys" onClick={showHelp}>
        <kbd>?</kbd>
      </button>
    </header>
  );
}

/** Most dots in the header. In a larger mesh, each stands for several nodes. */
const DOTS_MAX = 12;

function Logs(): VNode {
  const isMetric = answer.value && !answer.value.lines;
  return (
    <>
      <Query />
      <Translation />
      <Answer />
      {isMetric ? (
        <main class={`graph${problem.value ? " stale" : ""}`}>
          <Graph />
        </main>
      ) : (
        <main class={`logs${problem.value ? " stale" : ""}`} aria-busy={busy.value > 0 || listing.value > 0 || isListing.value}>
          <h1 class="sr">Logs</h1>
          <Levels />
          <Histogram />
          <FieldList />
          <section class="main">
            <Toolbar />
            {place.value.tab === "patterns" ? <Patterns /> : place.value.tab === "chart" ? <Analysis /> : <List />}
            <Unseen />
            <Differences />
          </section>
        </main>
      )}
    </>
  );
}

function View(): VNode {
  if (place.value.view === "dashboards") return <Dashboards />;
  const logs = isEmpty.value ? <Empty /> : <Logs />;
  return { logs, alerts: <Alerts />, experiments: <Experiments />, costs: <Costs />, mesh: <Mesh /> }[place.value.view];
}

const Page = (): VNode => (
  <>
    <Header />
    <View />
    <Help />
    <Extract />
    <AlertDialog />
    <AddDialog />
    <KeepDialog />
    <ShelfHistory />
    <Toast />
  </>
);

const THEME = "logmesh.theme";
const dark = matchMedia("(prefers-color-scheme: dark)");

function chooseTheme(): void {
  const chosen = stored(THEME);
  theme.value = chosen === "dark" || chosen === "light" ? chosen : dark.matches ? "dark" : "light";
}

/** Changes the theme. The choice is forgotten when it is that of the system again. */
function switchTheme(): void {
  theme.value = theme.value === "dark" ? "light" : "dark";
  store(THEME, (theme.value === "dark") === dark.matches ? null : theme.value);
}

const RETRY_PAUSE = 2000;

async function start(): Promise<void> {
  // The address may be that of the last user.
  document.title = "Logmesh";
  try {
    const state = await resume();
    if (state === "open") showLogs();
    else if (state === "closed") render(<SignIn />, document.body);
  } catch (error) {
    render(<SignIn reason={(error as Error).message} />, document.body);
    // The node may be starting.
    if (session().token && hasStatus(error, 0, 502, 503)) setTimeout(start, RETRY_PAUSE);
  }
}

function showLogs(): void {
  // The default tenant depends on the token.
  place.value = readAddress();
  // The nodes search while the page is drawn.
  if (place.value.view === "logs") run().then(checkEmpty);
  render(<Page />, document.body);
  watchMembers(isChanged => {
    // When all nodes are back, an answer can still be incomplete for a moment.
    const isSettling = !complete.value && present.value.every(({ state }) => state === "live");
    if (isChanged || isSettling) recheck();
  });
}

chooseTheme();
dark.addEventListener("change", chooseTheme);
effect(() => void (document.documentElement.dataset.theme = theme.value));
start();
