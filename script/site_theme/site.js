// Turns what the reader types into a query for lunr, in which a leading "-" or a ":" would be an operator.
// A hyphenated word is also looked up whole, because site_build.py tags each section with its flags.
var __search = {
  transform: typed => (typed.match(/[\p{L}\p{N}_]+(?:[.'-][\p{L}\p{N}_]+)*/gu) || [])
    .filter(word => !/^(an?|the)$/i.test(word))
    .map(word => word.includes("-") ? `${word.replaceAll("-", " ")} ${word.replaceAll("-", "\\-")}` : word)
    .join(" ")
};
