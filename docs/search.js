// Lets the site's search find the commands whose names are English stop words. mdBook leaves those out of its index,
// and has no setting for that.
"use strict";

{
  const commands = ["get", "why"];
  for (const command of commands) {
    delete elasticlunr.stopWordFilter.stopWords[command];
  }

  const load = elasticlunr.Index.load;
  const mention = new RegExp(`swim (${commands.join("|")})\\b`);
  elasticlunr.Index.load = (saved) => {
    const index = load.call(elasticlunr.Index, saved);
    for (const section of Object.values(saved.documentStore.docs)) {
      if (mention.test(`${section.title} ${section.body}`)) {
        index.updateDoc(section);
      }
    }
    return index;
  };
}
