CREATE TABLE public.berth_state (
    identity text NOT NULL COLLATE pg_catalog."C",
    epoch bigint NOT NULL,
    version bigint NOT NULL,
    value text
);
CREATE TABLE public.notes (
    identity text NOT NULL COLLATE pg_catalog."C",
    epoch bigint NOT NULL,
    version bigint NOT NULL,
    value text
);
INSERT INTO public.berth_state VALUES ('berth-table-id', 0, 2766255007616363, '{}');
INSERT INTO public.berth_state VALUES ('cart/node/ä', 9007199254740994, 1, '{"items":["thé🍵"]}');
INSERT INTO public.berth_state VALUES ('cart/node-deleted', 9007199254740994, 2, NULL);
INSERT INTO public.berth_state VALUES ('cart/threads/ä', 9007199254740994, 1, '{"items":["thé🍵"]}');
INSERT INTO public.berth_state VALUES ('cart/threads-deleted', 9007199254740994, 2, NULL);
INSERT INTO public.berth_state VALUES ('cart/asyncio/ä', 9007199254740994, 1, '{"items":["thé🍵"]}');
INSERT INTO public.berth_state VALUES ('cart/asyncio-deleted', 9007199254740994, 2, NULL);
INSERT INTO public.notes VALUES ('berth-table-id', 0, 5475335306982645, '{}');
INSERT INTO public.notes VALUES ('cart/node/ä', 9007199254740994, 1, '["gift"]');
INSERT INTO public.notes VALUES ('cart/threads/ä', 9007199254740994, 1, '["gift"]');
INSERT INTO public.notes VALUES ('cart/asyncio/ä', 9007199254740994, 1, '["gift"]');
ALTER TABLE ONLY public.berth_state
    ADD CONSTRAINT berth_state_pkey PRIMARY KEY (identity);
ALTER TABLE ONLY public.notes
    ADD CONSTRAINT notes_pkey PRIMARY KEY (identity);
